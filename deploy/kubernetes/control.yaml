# The admin API and the console. Nothing depends on it.
apiVersion: v1
kind: Service
metadata: {name: control}
spec: {selector: {app: control}, ports: [{name: http, port: 8430}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: control}
spec:
  replicas: 1
  selector: {matchLabels: {app: control}}
  template:
    metadata: {labels: {app: control, proxy: "true"}, annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8430"}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001}
      containers:
        - name: control
          image: alluvium-control
          imagePullPolicy: IfNotPresent
          args: [control, --listen, "0.0.0.0:8430", --tokens, /secrets/tokens]
          envFrom: [{configMapRef: {name: cluster}}]
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # For the connection strings of branches. Change it if clients reach the service `postgres` by another address.
            - {name: ALLUVIUM_WRITE_ADDRESS, value: "postgres.$(NAMESPACE).svc:5432"}
            - {name: ALLUVIUM_CHECK_WRITE_ADDRESS, value: "postgres.$(NAMESPACE).svc:5432"}
            - {name: ALLUVIUM_READ_ADDRESS, value: "postgres-reads.$(NAMESPACE).svc:5432"}
          ports: [{name: http, containerPort: 8430}]
          resources: {requests: {cpu: 50m, memory: 128Mi}, limits: {memory: 256Mi}}
          # Not /healthz, which reports on the cluster: the console must stay reachable during an outage.
          readinessProbe: {httpGet: {path: /metrics, port: http}, periodSeconds: 2}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          secret:
            secretName: alluvium
            defaultMode: 0440
            items: [{key: cluster-token, path: cluster-token}, {key: s3-credentials, path: s3-credentials}, {key: tokens, path: tokens}]
