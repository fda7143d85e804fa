{{- if .Values.backup.enabled }}
{{- $values := .Values.backup }}
{{- $component := dict "root" . "role" "backup" "name" (print .Release.Name "-backup") "values" $values }}
{{- if and $values.payloadsAddress (not $values.payloadKeysClaim) }}
{{- fail "backup.payloadsAddress needs backup.payloadKeysClaim" }}
{{- end }}
{{- if eq (empty $values.payloadKeysClaim) (empty $values.withoutPayloads) }}
{{- fail "set either backup.payloadKeysClaim, to back up payloads such as prompts, or backup.withoutPayloads=true" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
data:
  {{- include "proofline.files" $component | nindent 2 }}
---
# For its profile and certificate, and the newest checkpoint that it has verified.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "proofline.claim" $component | nindent 2 }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
spec:
  schedule: {{ quote $values.schedule }}
  concurrencyPolicy: Forbid
  suspend: {{ .Values.restore }}
  jobTemplate:
    spec:
      backoffLimit: 4
      # A retry helps neither against a wrong option, a log that is proven wrong, nor a backup that lacks payloads.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: { containerName: backup, operator: In, values: [2, 3, 4] }
      # A job that hangs would block all later ones. `--reuse-values` brings no default for a value that is new.
      activeDeadlineSeconds: {{ $values.deadlineSeconds | default 21600 | int64 }}
      # The pod of a finished job keeps its claim from being deleted.
      ttlSecondsAfterFinished: 86400
      template:
        {{- include "proofline.podTemplate" (list $component "proofline.backupPod") | nindent 8 }}
{{- end }}

{{- define "proofline.backupPod" }}
{{- $values := .values }}
metadata:
  labels:
    {{- include "proofline.labels" . | nindent 4 }}
spec:
  {{- include "proofline.pod" . | nindent 2 }}
  restartPolicy: Never
  {{- with $values.serviceAccount }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  initContainers:
    - name: join
      {{- include "proofline.join" . | nindent 6 }}
      args: [person, --tenant, "*"]
  containers:
    - name: backup
      {{- include "proofline.container" . | nindent 6 }}
      # The concurrency policy does not cover a job that a person has started.
      command: [flock, lock, proofline, cluster, backup]
      args:
        - {{ required "set backup.address, or backup.enabled=false" $values.address | quote }}
        - --profile=/var/lib/proofline/backup/profile.toml
        - --purpose=scheduled
        - --reread={{ int64 $values.rereadMiB }}
        {{- if $values.payloadKeysClaim }}
        - --payloads
        - --keys=/var/lib/proofline-payloads/keys
        {{- else }}
        - --without-payloads
        {{- end }}
        {{- with $values.payloadsAddress }}
        - {{ print "--payloads-to=" . | quote }}
        {{- end }}
      env:
        {{- include "proofline.env" . | nindent 8 }}
      {{- with $values.secret }}
      envFrom:
        - secretRef: { name: {{ quote . }} }
      {{- end }}
      volumeMounts:
        {{- include "proofline.mounts" . | nindent 8 }}
        {{- if $values.payloadKeysClaim }}
        - { name: payload-keys, mountPath: /var/lib/proofline-payloads }
        {{- end }}
  volumes:
    {{- include "proofline.volumes" . | nindent 4 }}
    - name: data
      persistentVolumeClaim: { claimName: {{ .name }} }
    {{- with $values.payloadKeysClaim }}
    - name: payload-keys
      persistentVolumeClaim: { claimName: {{ quote . }} }
    {{- end }}
{{- end }}
