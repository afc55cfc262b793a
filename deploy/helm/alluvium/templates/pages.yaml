{{- /* Page servers, which share the shards by themselves. Their disks are caches. */}}
{{- $tier := merge (dict "tier" "pages" "own" .Values.pages "ready" "/healthz" "size" .Values.pages.storage) . }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: {{ .Values.pages.replicas }}
  {{- include "alluvium.statefulSet" $tier | nindent 2 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      initContainers:
        - {{- include "alluvium.waitForStore" $tier | nindent 10 }}
        {{- /* A new pod has a new address. If it took shards while its name still led to the old one, their reads would wait. */}}
        {{- if .Values.dnsCacheSeconds }}
        - {{- include "alluvium.container" (merge (dict "tier" "wait-for-dns") $tier) | nindent 10 }}
          command: [/bin/sleep, {{ add .Values.dnsCacheSeconds 2 | quote }}]
        {{- end }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - pageserver
            - --id=$(POD)
            - --listen=0.0.0.0:6400
            - --advertise=$(POD).{{ include "alluvium.nodes" . }}:6400
            - --admin-listen=0.0.0.0:8432
            - --data-dir=/data
            - --memory={{ .Values.pages.memory }}
            - --cache={{ .Values.pages.cache }}
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          ports: [{name: pages, containerPort: 6400}, {name: admin, containerPort: 8432}]
          {{- include "alluvium.probes" $tier | nindent 10 }}
          volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "alluvium.claim" $tier | nindent 8 }}
---
{{ include "alluvium.disruptionBudget" $tier }}
