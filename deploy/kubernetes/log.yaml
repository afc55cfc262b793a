# The log service: three nodes, each with a disk. A pod's number is that of its node.
apiVersion: v1
kind: Service
metadata: {name: log}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: log}, ports: [{name: log, port: 6300}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: log}
spec:
  serviceName: log
  replicas: 3
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector: {matchLabels: {app: log}}
  template:
    metadata: {labels: {app: log}, annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8432"}}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001}
      # One log node per machine: the loss of a machine must leave a quorum.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: log}}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: log}}}
      containers:
        - name: log
          image: alluvium-log
          imagePullPolicy: IfNotPresent
          args: [logstore, --listen, "0.0.0.0:6300", --data-dir, /data]
          envFrom: [{configMapRef: {name: cluster}}, {configMapRef: {name: log}}]
          env:
            - {name: ALLUVIUM_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: ALLUVIUM_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
          # A pod that stays within its request is evicted last.
          resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 1Gi}}
          ports: [{name: log, containerPort: 6300}, {name: admin, containerPort: 8432}]
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          secret:
            secretName: alluvium
            defaultMode: 0440
            items: [{key: cluster-token, path: cluster-token}, {key: s3-credentials, path: s3-credentials}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 32Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: log}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: log}}}
