{{- /*
Two sets of computes. Any pod of `compute` may be the primary, so an autoscaler must not remove one. Those of `replica` only read.
*/}}
{{- $scaling := .Values.readPool.autoscaling }}
{{- $sets := dict "compute" .Values.compute }}
{{- if or $scaling.enabled .Values.readPool.replicas }}{{ $_ := set $sets "replica" .Values.readPool }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "alluvium.metadata" (merge (dict "tier" "access") .) | nindent 2 }}
data:
  pg_hba.conf: {{ quote .Values.accessRules }}
{{- range $name, $own := $sets }}
{{- $tier := merge (dict "tier" $name "own" $own "ready" "/readyz" "size" $.Values.audit.storage) $ }}
{{- $isScaled := and (eq $name "replica") $scaling.enabled }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  {{- if not $isScaled }}
  replicas: {{ $own.replicas }}
  {{- end }}
  {{- include "alluvium.statefulSet" $tier | nindent 2 }}
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - compute
            {{- if eq $name "replica" }}
            - --replica
            - --transient
            {{- else }}
            - --pool
            - --initial-password-file=/secrets/postgres/postgres-password
            {{- end }}
            - --node-name=$(POD)
            - --advertise-host=$(POD).{{ include "alluvium.nodes" $ }}
            - --listen=0.0.0.0:5432
            - --peer-listen=0.0.0.0:6500
            - --admin-listen=0.0.0.0:8432
            - --trusted-proxies={{ $.Release.Name }}-proxies
            - --hba-file=/access/pg_hba.conf
            - --audit-dir=/audit
            - --temp-dir=/data
            - --memory={{ $own.memory }}
            - --max-memory={{ $own.memory }}
            - --spill-limit={{ $own.scratch.spills }}
            - --columnar-disk={{ $own.scratch.columns }}
          env: {{- include "alluvium.env" $tier | nindent 12 }}
          ports: [{name: postgres, containerPort: 5432}, {name: peers, containerPort: 6500}, {name: admin, containerPort: 8432}]
          {{- include "alluvium.probes" $tier | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: audit, mountPath: /audit}
            - {name: access, mountPath: /access, readOnly: true}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: data, emptyDir: {sizeLimit: {{ $own.scratch.size }}}}
        - {name: access, configMap: {name: {{ $.Release.Name }}-access}}
        - {{- include "alluvium.secrets" $tier | nindent 10 }}
  volumeClaimTemplates:
    - metadata: {name: audit}
      spec: {{- include "alluvium.claim" $tier | nindent 8 }}
---
{{ include "alluvium.disruptionBudget" $tier }}
{{- if $isScaled }}
{{- if gt (int $scaling.minReplicas) (int $scaling.maxReplicas) }}{{ fail "readPool.autoscaling.minReplicas exceeds maxReplicas" }}{{ end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{- include "alluvium.metadata" $tier | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ include "alluvium.name" $tier }}}
  minReplicas: {{ $scaling.minReplicas }}
  maxReplicas: {{ $scaling.maxReplicas }}
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: {{ $scaling.cpuPercent }}}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: {{ $scaling.scaleDownAfterSeconds }}}}
{{- end }}
{{- end }}
