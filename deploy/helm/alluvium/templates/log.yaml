{{- /* The log service: three nodes, each with a disk. A pod's number is that of its node. */}}
{{- $tier := merge (dict "tier" "log" "own" .Values.log "ready" "/readyz" "size" .Values.log.storage) . }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  replicas: 3
  ordinals: {start: 1}
  {{- include "alluvium.statefulSet" $tier | nindent 2 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - logstore
            - --listen=0.0.0.0:6300
            - --admin-listen=0.0.0.0:8432
            - --data-dir=/data
            - --log-budget={{ .Values.log.budget }}
          env:
            - {name: ALLUVIUM_NODE_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            {{- include "alluvium.env" $tier | nindent 12 }}
          ports: [{name: log, containerPort: 6300}, {name: admin, containerPort: 8432}]
          {{- include "alluvium.probes" $tier | nindent 10 }}
          volumeMounts: [{name: data, mountPath: /data}, {name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "alluvium.claim" $tier | nindent 8 }}
---
{{ include "alluvium.disruptionBudget" $tier }}
