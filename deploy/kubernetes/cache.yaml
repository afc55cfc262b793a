# Cache nodes lend memory to all computes. They keep no state, and may be added, shrunk and removed at any time.
# None runs by default: docs/operations/caches.md says when to use them. Raise `replicas` to start them.
apiVersion: v1
kind: Service
metadata: {name: cache}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: cache}, ports: [{name: cache, port: 6600}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: cache}
spec:
  serviceName: cache
  replicas: 0
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}, annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8432"}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: cache}}}
      containers:
        - name: cache
          image: alluvium-pages
          imagePullPolicy: IfNotPresent
          args: [cache, --listen, "0.0.0.0:6600", --admin-listen, "0.0.0.0:8432", --id, $(POD), --advertise, "$(POD).cache:6600", --memory, 2GiB]
          envFrom: [{configMapRef: {name: cluster}}]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ALLUVIUM_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
          resources: {requests: {cpu: 250m, memory: 2304Mi}, limits: {memory: 2560Mi}}
          ports: [{name: cache, containerPort: 6600}, {name: admin, containerPort: 8432}]
          readinessProbe: {httpGet: {path: /healthz, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          secret: {secretName: alluvium, defaultMode: 0440, items: [{key: cluster-token, path: cluster-token}]}
