{{- /* Cache nodes lend memory to all computes. They keep no state, and get no encryption key. */}}
{{- $tier := merge (dict "tier" "cache" "own" .Values.cache "ready" "/healthz") . }}
{{- if .Values.cache.replicas }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: {{ .Values.cache.replicas }}
  {{- include "alluvium.statefulSet" $tier | nindent 2 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - cache
            - --id=$(POD)
            - --listen=0.0.0.0:6600
            - --advertise=$(POD).{{ include "alluvium.nodes" . }}:6600
            - --admin-listen=0.0.0.0:8432
            - --memory={{ .Values.cache.memory }}
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          ports: [{name: cache, containerPort: 6600}, {name: admin, containerPort: 8432}]
          {{- include "alluvium.probes" $tier | nindent 10 }}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
{{- end }}
