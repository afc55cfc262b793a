{{- /* Compactors rewrite layers for the page servers. They keep no state; without them the page servers do that work. */}}
{{- $tier := merge (dict "tier" "compactor" "own" .Values.compactor "ready" "/healthz") . }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: {{ .Values.compactor.replicas }}
  selector:
    matchLabels: {{- include "alluvium.labels" $tier | nindent 6 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      initContainers:
        - {{- include "alluvium.waitForStore" $tier | nindent 10 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - pageserver
            - --role=compactor
            - --id=$(POD)
            - --admin-listen=0.0.0.0:8432
            - --memory={{ .Values.compactor.memory }}
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          ports: [{name: admin, containerPort: 8432}]
          {{- include "alluvium.probes" $tier | nindent 10 }}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
