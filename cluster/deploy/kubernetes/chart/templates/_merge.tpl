{{/*
Merges a component's value `podTemplate` into the chart's own pod template, as `kubectl patch` and Kustomize would: maps by key,
the lists below by the key of their items, and anything else by replacement. `$patch: replace` and `$patch: delete` stand for
null, which Helm may drop before a template sees it.
*/}}

{{/* Prints a pod template. Takes a component, and the name of the chart's own template for it. */}}
{{- define "proofline.podTemplate" -}}
{{- $component := first . }}
{{- $pod := include (last .) $component | fromYaml }}
{{- with $pod.Error }}
  {{- fail (printf "the values do not give a valid pod of the %s: %s" $component.role .) }}
{{- end }}
{{- $path := print (get (dict "node" "nodes" "relay" "relays") $component.role | default $component.role) ".podTemplate" }}
{{- include "proofline.mergeMap" (list $pod (deepCopy ($component.values.podTemplate | default dict)) $path) }}

{{- range $label, $value := include "proofline.labels" $component | fromYaml }}
  {{- if ne (dig "metadata" "labels" $label "" $pod | toString) $value }}
    {{- fail (printf "%s must keep the label %s, by which Services select the pod" $path $label) }}
  {{- end }}
{{- end }}
{{- range concat ($pod.spec.initContainers | default list) ($pod.spec.containers | default list) }}
  {{- if not .image }}
    {{- fail (printf "%s adds the container %s without an image. The chart's own are join and %s" $path .name $component.role) }}
  {{- end }}
{{- end }}
{{- toYaml $pod }}
{{- end }}

{{/* Changes a map in place. Takes that map, the patch, and the patch's path for messages. */}}
{{- define "proofline.mergeMap" -}}
{{- $target := index . 0 }}
{{- $path := index . 2 }}
{{- $itemKeys := dict "containers" "name" "initContainers" "name" "volumes" "name" "env" "name" "imagePullSecrets" "name" "volumeMounts" "mountPath" "ports" "containerPort" }}
{{- range $key, $value := index . 1 }}
  {{- $inner := print $path "." $key }}
  {{- if eq $key "$patch" }}
    {{- if not (has $value (list "replace" "delete")) }}
      {{- fail (printf "%s is %v, but must be replace or delete" $inner $value) }}
    {{- end }}
  {{- else if kindIs "invalid" $value }}
    {{- $_ := unset $target $key }}
  {{- else if kindIs "map" $value }}
    {{- if eq (get $value "$patch" | toString) "delete" }}
      {{- $_ := unset $target $key }}
    {{- else }}
      {{- if or (hasKey $value "$patch") (not (kindIs "map" (get $target $key))) }}
        {{- $_ := set $target $key dict }}
      {{- end }}
      {{- include "proofline.mergeMap" (list (get $target $key) $value $inner) }}
    {{- end }}
  {{- else if and (kindIs "slice" $value) (hasKey $itemKeys $key) }}
    {{- include "proofline.mergeList" (list $target $key (get $itemKeys $key) $value $inner) }}
  {{- else }}
    {{- $_ := set $target $key $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Changes a list in a map. Takes the map, the list's key, the key of its items, the patch's items, and their path. */}}
{{- define "proofline.mergeList" -}}
{{- $parent := index . 0 }}
{{- $key := index . 1 }}
{{- $itemKey := index . 2 }}
{{- $path := index . 4 }}
{{- $items := get $parent $key | default list }}
{{- $added := list }}
{{- range $patch := index . 3 }}
  {{- if not (and (kindIs "map" $patch) (hasKey $patch $itemKey)) }}
    {{- fail (printf "each item of %s needs the key %s" $path $itemKey) }}
  {{- end }}
  {{- $id := get $patch $itemKey | toString }}
  {{- $item := dict }}
  {{- range $items }}
    {{- if eq (get . $itemKey | toString) $id }}
      {{- $item = . }}
    {{- end }}
  {{- end }}

  {{- if eq (get $patch "$patch" | toString) "delete" }}
    {{- $items = without $items $item }}
  {{- else }}
    {{- if not $item }}
      {{- $added = append $added $item }}
    {{- else if hasKey $patch "$patch" }}
      {{- range keys $item }}
        {{- $_ := unset $item . }}
      {{- end }}
    {{- end }}
    {{- include "proofline.mergeMap" (list $item $patch (printf "%s[%s]" $path $id)) }}
  {{- end }}
{{- end }}

{{- /* A sidecar must run before `join`, and a variable must come after those that it refers to. */}}
{{- $_ := set $parent $key (ternary (concat $added $items) (concat $items $added) (eq $key "initContainers")) }}
{{- end }}
