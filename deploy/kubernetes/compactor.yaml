# Compactors rewrite layers for the page servers. They keep no state; without them the page servers do that work.
apiVersion: apps/v1
kind: Deployment
metadata: {name: compactor}
spec:
  replicas: 1
  selector: {matchLabels: {app: compactor}}
  template:
    metadata: {labels: {app: compactor}, annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8432"}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001}
      containers:
        - name: compactor
          image: alluvium-pages
          imagePullPolicy: IfNotPresent
          args: [pageserver, --role, compactor, --memory, 256MiB]
          envFrom: [{configMapRef: {name: cluster}}, {configMapRef: {name: pages}}]
          resources: {requests: {cpu: 250m, memory: 384Mi}, limits: {memory: 512Mi}}
          ports: [{name: admin, containerPort: 8432}]
          readinessProbe: {httpGet: {path: /healthz, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          secret:
            secretName: alluvium
            defaultMode: 0440
            items: [{key: cluster-token, path: cluster-token}, {key: s3-credentials, path: s3-credentials}]
