# Computes that take the roles they find: primary, standby, read replica. `alluvium ctl instance` or the admin API says how many
# there are to be of each; this says how many there can be.
apiVersion: v1
kind: Service
metadata: {name: compute}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: compute}, ports: [{name: postgres, port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: compute}
spec:
  serviceName: compute
  replicas: 4
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector: {matchLabels: {app: compute}}
  template:
    metadata: {labels: {app: compute}, annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8432"}}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001}
      # One compute per machine: any two of them may be the primary and its standby.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: compute}}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: compute}}}
      containers:
        - name: compute
          image: alluvium-compute
          imagePullPolicy: IfNotPresent
          args: [compute, --pool, --node-name, $(POD), --listen, "0.0.0.0:5432", --temp-dir, /data, --memory, 2GiB, --max-memory, 2GiB]
          envFrom: [{configMapRef: {name: cluster}}, {configMapRef: {name: compute}}]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ALLUVIUM_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: ALLUVIUM_ADVERTISE_HOST, value: $(POD).compute}
          resources: {requests: {cpu: 500m, memory: 2Gi, ephemeral-storage: 48Gi}, limits: {memory: 3Gi}}
          ports: [{name: postgres, containerPort: 5432}, {name: admin, containerPort: 8432}, {name: peers, containerPort: 6500}]
          # Readiness paces rollouts and evictions. It routes nothing: the balancer has its own checks.
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /metrics, port: admin}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 6}
          volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          secret:
            secretName: alluvium
            defaultMode: 0440
            items: [{key: cluster-token, path: cluster-token}, {key: s3-credentials, path: s3-credentials}, {key: postgres-password, path: postgres-password}]
        - {name: data, emptyDir: {sizeLimit: 48Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: compute}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: compute}}}
