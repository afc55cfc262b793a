{{/* The environment and the secrets of a process of the program. The context is that of _pods.tpl. */}}

{{/* Variables as a YAML map, before those of the values. */}}
{{- define "alluvium.variables" -}}
{{- $account := include "alluvium.account" . }}
{{- $store := .Values.store }}
{{- $log := printf "%s-log-%%d.%s:6300" .Release.Name (include "alluvium.nodes" .) }}
{{- if not (has .tier (list "bucket" "gateway")) }}
ALLUVIUM_CLUSTER_ID: {{ .Release.Name | quote }}
ALLUVIUM_LOG_SERVICE: {{ printf $log 1 }},{{ printf $log 2 }},{{ printf $log 3 }}
ALLUVIUM_CLUSTER_TOKEN_FILE: /secrets/cluster/cluster-token
ALLUVIUM_CLUSTER_TLS_AUTHORITY: /secrets/cluster/authority.pem
ALLUVIUM_CLUSTER_TLS_CERTIFICATE: /secrets/cluster/certificate.pem
ALLUVIUM_CLUSTER_TLS_KEY: /secrets/cluster/key.pem
{{- end }}
{{- if eq .tier "log" }}
ALLUVIUM_PEERS: 1={{ printf $log 1 }},2={{ printf $log 2 }},3={{ printf $log 3 }}
{{- end }}

{{- if $account }}
ALLUVIUM_ENCRYPTION_KEY_FILE: /secrets/encryption/encryption-key
ALLUVIUM_STORE: {{ $store.url | quote }}
{{- if and $store.region (hasPrefix "s3://" $store.url) }}
ALLUVIUM_STORE_REGION: {{ $store.region | quote }}
{{- end }}
{{- if .Values.bundledStore.enabled }}
ALLUVIUM_STORE_ENDPOINT: https://{{ .Release.Name }}-store:9000
{{- else if $store.endpoint }}
ALLUVIUM_STORE_ENDPOINT: {{ $store.endpoint | quote }}
{{- end }}
{{- if or .Values.bundledStore.enabled (get $store.credentials $account) }}
ALLUVIUM_STORE_CREDENTIALS: /secrets/store/credentials
{{- end }}
{{- if or .Values.bundledStore.enabled $store.authority }}
SSL_CERT_FILE: /secrets/store/authority.pem
SSL_CERT_DIR: /etc/ssl/certs
{{- end }}
{{- end }}

{{- if and .Values.backup.to (has .tier (list "pages" "control" "bucket")) }}
ALLUVIUM_BACKUP_TO: {{ .Values.backup.to | quote }}
{{- if get .Values.backup.credentials .tier }}
ALLUVIUM_BACKUP_CREDENTIALS: /secrets/backup/credentials
{{- end }}
{{- end }}

{{- if has .tier (list "compute" "replica" "control" "gateway") }}
ALLUVIUM_TLS_CERTIFICATE: /secrets/clients/certificate.pem
ALLUVIUM_TLS_KEY: /secrets/clients/key.pem
{{- end }}
{{- if has .tier (list "compute" "replica") }}
ALLUVIUM_LOG_SLOW_STATEMENTS: 1s
{{- /* The program's default follows the free space of the machine's disk, and does not know the limit of the pod. */}}
ALLUVIUM_DISK_CACHE: {{ regexFind "^[0-9]+" .own.memory | atoi | mul 8 }}{{ regexFind "[A-Za-z]+$" .own.memory }}
{{- end }}
{{- if has .tier (list "compute" "replica" "gateway") }}
ALLUVIUM_GATEWAY_TOKEN_FILE: /secrets/gateway/gateway-token
{{- if .Values.tls.clientAuthority.secretName }}
ALLUVIUM_TLS_CLIENT_AUTHORITY: /secrets/client-authority/ca.crt
{{- if .Values.tls.clientAuthority.crl }}
ALLUVIUM_TLS_CLIENT_CRL: /secrets/client-authority/ca.crl
{{- end }}
{{- end }}
{{- end }}

{{- /* These are variables and not options, because a gateway with an older tag ignores a variable that it does not know. */}}
{{- if eq .tier "gateway" }}
ALLUVIUM_HTTP_LISTEN: 0.0.0.0:4444
ALLUVIUM_HTTP_READ_LISTEN: 0.0.0.0:4445
{{- end }}

{{- if eq .tier "control" }}
ALLUVIUM_WRITE_ADDRESS: {{ .Values.gateway.writeAddress | default (printf "%s.%s.svc:5432" .Release.Name .Release.Namespace) | quote }}
ALLUVIUM_READ_ADDRESS: {{ .Values.gateway.readAddress | default (printf "%s-reads.%s.svc:5432" .Release.Name .Release.Namespace) | quote }}
ALLUVIUM_BACKUP_CONTINUOUS: {{ .Values.backup.continuous | quote }}
ALLUVIUM_BACKUP_RETENTION: {{ .Values.backup.retention | quote }}
{{- end }}
{{- end }}

{{/* The list `env`. Pods have the label of their zone where the admission plugin PodTopologyLabels runs. */}}
{{- define "alluvium.env" -}}
{{- $variables := include "alluvium.variables" . | fromYaml }}
{{- with $variables.Error }}{{ fail . }}{{ end }}
{{- $variables = mergeOverwrite $variables .Values.settings (.own.settings | default dict) -}}
- {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
{{- if not (hasKey $variables "ALLUVIUM_ZONE") }}
- {name: ALLUVIUM_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- end }}
{{- range $name, $value := $variables }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}

{{/* The certificate of the key `kind`, cluster or clients, as a source of a projected volume. */}}
{{- define "alluvium.certificate" -}}
{{- $own := (get .Values.tls .kind).secretName -}}
- secret:
    name: {{ $own | default (printf "%s-secrets" .Release.Name) }}
    items:
      {{- range $part, $key := dict "authority" "ca.crt" "certificate" "tls.crt" "key" "tls.key" }}
      - {key: {{ if $own }}{{ $key }}{{ else }}{{ $.kind }}-{{ $part }}.pem{{ end }}, path: {{ $.kind }}/{{ $part }}.pem}
      {{- end }}
{{- end }}

{{/* The volume `secrets`, with only the files that the tier needs. */}}
{{- define "alluvium.secrets" -}}
{{- $generated := printf "%s-secrets" .Release.Name }}
{{- $account := include "alluvium.account" . -}}
name: secrets
projected:
  defaultMode: 0440
  sources:
    {{- if not (has .tier (list "bucket" "gateway")) }}
    - secret: {name: {{ $generated }}, items: [{key: cluster-token, path: cluster/cluster-token}]}
    {{- include "alluvium.certificate" (merge (dict "kind" "cluster") .) | nindent 4 }}
    {{- end }}
    {{- if has .tier (list "compute" "replica" "control" "gateway") }}
    {{- include "alluvium.certificate" (merge (dict "kind" "clients") .) | nindent 4 }}
    {{- end }}
    {{- if has .tier (list "compute" "replica" "gateway") }}
    - secret: {name: {{ $generated }}, items: [{key: gateway-token, path: gateway/gateway-token}]}
    {{- end }}
    {{- if eq .tier "gateway" }}
    {{- $own := .Values.tls.cluster.secretName }}
    - secret: {name: {{ $own | default $generated }}, items: [{key: {{ if $own }}ca.crt{{ else }}cluster-authority.pem{{ end }}, path: cluster/authority.pem}]}
    {{- end }}
    {{- if eq .tier "control" }}
    - secret: {name: {{ $generated }}, items: [{key: tokens, path: api/tokens}]}
    {{- end }}
    {{- if eq .tier "compute" }}
    - secret: {name: {{ $generated }}, items: [{key: postgres-password, path: postgres/postgres-password}]}
    {{- end }}
    {{- if and .Values.tls.clientAuthority.secretName (has .tier (list "compute" "replica" "gateway")) }}
    - secret:
        name: {{ .Values.tls.clientAuthority.secretName }}
        items:
          - {key: ca.crt, path: client-authority/ca.crt}
          {{- if .Values.tls.clientAuthority.crl }}
          - {key: ca.crl, path: client-authority/ca.crl}
          {{- end }}
    {{- end }}
    {{- with get .Values.backup.credentials .tier }}
    - secret: {name: {{ . }}, items: [{key: credentials, path: backup/credentials}]}
    {{- end }}
    {{- if $account }}
    - secret: {name: {{ .Values.encryption.secretName | default $generated }}, items: [{key: encryption-key, path: encryption/encryption-key}]}
    {{- if .Values.bundledStore.enabled }}
    - secret:
        name: {{ $generated }}
        items:
          - {key: store-authority.pem, path: store/authority.pem}
          {{- if eq .tier "bucket" }}
          - {key: s3-credentials, path: store/credentials}
          {{- range list "log" "pages" "compute" "control" }}
          - {key: s3-credentials-{{ . }}, path: store-{{ . }}/s3-credentials}
          {{- end }}
          {{- else }}
          - {key: s3-credentials-{{ $account }}, path: store/credentials}
          {{- end }}
    {{- else }}
    {{- with get .Values.store.credentials $account }}
    - secret: {name: {{ . }}, items: [{key: credentials, path: store/credentials}]}
    {{- end }}
    {{- with .Values.store.authority }}
    - secret: {name: {{ . }}, items: [{key: ca.crt, path: store/authority.pem}]}
    {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
