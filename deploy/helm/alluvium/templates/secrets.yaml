{{- /*
The job that generates what the Secret RELEASE-secrets lacks, before each installation and upgrade.

That Secret is no part of the release. So no rendering of the chart contains a secret, and no upgrade, rollback or uninstallation replaces
or deletes the encryption key. The job's rights exist only while it runs.
*/}}
{{- if gt (len .Release.Name) 40 }}{{ fail "the name of the release may have at most 40 characters" }}{{ end }}
{{- $tier := merge (dict "tier" "secrets" "own" .Values.jobs) . }}
{{- $name := include "alluvium.name" $tier }}
{{- $claim := printf "data-%s-log-1" .Release.Name }}
{{- $hosts := list }}
{{- range $service := list .Release.Name (printf "%s-reads" .Release.Name) (printf "%s-control" .Release.Name) }}
{{- range list "" (printf ".%s" $.Release.Namespace) (printf ".%s.svc" $.Release.Namespace) (printf ".%s" (include "alluvium.domain" $)) }}
{{- $hosts = append $hosts (print $service .) }}
{{- end }}
{{- end }}
{{- with .Values.gateway.domain }}{{ $hosts = concat $hosts (list . (print "*." .)) }}{{ end }}
{{- define "alluvium.hook" -}}
{{ include "alluvium.metadata" . }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-weight: {{ .weight | default "0" | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "alluvium.hook" $tier | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "alluvium.hook" $tier | nindent 2 }}
rules:
  {{- /* The right to create cannot be limited to a name. */}}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}], verbs: [get, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [{{ $claim }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "alluvium.hook" (merge (dict "weight" "1") $tier) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "alluvium.hook" (merge (dict "weight" "2") $tier) | nindent 2 }}
spec:
  backoffLimit: 1
  template:
    {{- include "alluvium.pod" $tier | nindent 4 }}
      restartPolicy: Never
      containers:
        - {{- include "alluvium.container" $tier | nindent 10 }}
          args:
            - ctl
            - secrets
            - /data/all
            - --distribute=/data/copies
            - --quiet
            - --kubernetes-secret={{ $name }}
            {{- if not .Values.encryption.secretName }}
            - --kubernetes-claim={{ $claim }}
            {{- end }}
            - --cluster-hosts=*.{{ include "alluvium.nodes" . }}
            - --client-hosts={{ concat $hosts .Values.tls.clients.hosts | join "," }}
            - --store-hosts={{ .Release.Name }}-store
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {medium: Memory, sizeLimit: 16Mi}}]
