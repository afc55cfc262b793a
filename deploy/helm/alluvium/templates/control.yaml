{{- /* The admin API and the console. Its /healthz reports on the cluster, and the console must stay reachable during an outage. */}}
{{- $tier := merge (dict "tier" "control" "own" .Values.control "ready" "/metrics") . }}
apiVersion: v1
kind: Service
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  selector: {{- include "alluvium.labels" $tier | nindent 4 }}
  ports: [{name: https, port: 8430, targetPort: admin}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "alluvium.labels" $tier | nindent 6 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - control
            - --listen=0.0.0.0:8430
            - --tokens=/secrets/api/tokens
            - --check-write-address={{ .Release.Name }}:5432
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          ports: [{name: admin, containerPort: 8430}]
          {{- include "alluvium.probes" $tier | nindent 10 }}
          volumeMounts: [{name: tmp, mountPath: /tmp}, {name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        {{- /* The verification of a backup starts a database from it there. */}}
        - {name: tmp, emptyDir: {}}
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
