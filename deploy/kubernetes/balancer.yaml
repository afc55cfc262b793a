# The addresses of the branch main: `postgres` leads to its primary, `postgres-reads` to its read pool `reads`, or else to the standby.
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec: {selector: {app: balancer}, ports: [{name: writes, port: 5432}]}
---
apiVersion: v1
kind: Service
metadata: {name: postgres-reads}
spec: {selector: {app: balancer}, ports: [{name: reads, port: 5432, targetPort: reads}]}
---
# The addresses of the pods that may name a client's address to computes: the balancer, and control for its SQL editor.
apiVersion: v1
kind: Service
metadata: {name: proxies}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {proxy: "true"}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: balancer}
spec:
  replicas: 2
  selector: {matchLabels: {app: balancer}}
  template:
    metadata: {labels: {app: balancer, proxy: "true"}}
    spec:
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: balancer}}}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: balancer}}}
      containers:
        - name: haproxy
          image: docker.io/library/haproxy:3.2-alpine
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # Change the suffix if the cluster has another domain.
            - {name: COMPUTES, value: compute.$(NAMESPACE).svc.cluster.local}
          resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {memory: 256Mi}}
          ports: [{name: writes, containerPort: 5432}, {name: reads, containerPort: 5433}]
          readinessProbe: {tcpSocket: {port: writes}, periodSeconds: 2}
          volumeMounts: [{name: configuration, mountPath: /usr/local/etc/haproxy, readOnly: true}]
      volumes: [{name: configuration, configMap: {name: balancer}}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: balancer}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: balancer}}}
