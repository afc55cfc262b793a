# Page servers, which share the shards by themselves: any number. Their disks are caches.
apiVersion: v1
kind: Service
metadata: {name: pages}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: pages}, ports: [{name: pages, port: 6400}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pages}
spec:
  serviceName: pages
  replicas: 2
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector: {matchLabels: {app: pages}}
  template:
    metadata: {labels: {app: pages}, annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8432"}}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: pages}}}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: pages}}}
      containers:
        - name: pages
          image: alluvium-pages
          imagePullPolicy: IfNotPresent
          args: [pageserver, --listen, "0.0.0.0:6400", --id, $(POD), --advertise, "$(POD).pages:6400", --data-dir, /data, --memory, 2GiB]
          envFrom: [{configMapRef: {name: cluster}}, {configMapRef: {name: pages}}]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ALLUVIUM_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
          resources: {requests: {cpu: 500m, memory: 2Gi}, limits: {memory: 3Gi}}
          ports: [{name: pages, containerPort: 6400}, {name: admin, containerPort: 8432}]
          readinessProbe: {httpGet: {path: /healthz, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          secret:
            secretName: alluvium
            defaultMode: 0440
            items: [{key: cluster-token, path: cluster-token}, {key: s3-credentials, path: s3-credentials}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: pages}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: pages}}}
