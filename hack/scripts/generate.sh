#!/usr/bin/env bash
# Generates all files that depend on the Go types and their markers: deepcopy code, the CRD, the operator's roles, and the
# chart's copies of CRD and roles; also the dashboards, the code of the .proto files, pages of docs/reference, and the list
# of the names that users' programs depend on.
# With --check it writes nothing, and fails if a file is not up to date. With --manifests it stops after the roles.
set -euo pipefail
cd "$(dirname "$0")/../.."

check=false
everything=true
case "${1:-}" in
  --check) check=true ;;
  --manifests) everything=false ;;
  '') ;;
  *) echo "usage: hack/scripts/generate.sh [--check|--manifests]" >&2; exit 2 ;;
esac

out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT
mkdir -p "$out"/{api/v1beta1,config/crd/bases,config/rbac,charts/raftsman/{templates,monitoring},docs/reference}

gen() { go tool -modfile=hack/tools/go.mod controller-gen "$@"; }

gen object paths=./api/... output:object:dir="$out/api/v1beta1"
# The programs below import the API, which does not compile with the deepcopy code of a removed field.
$check || cp "$out"/api/v1beta1/* api/v1beta1/
gen crd paths=./api/... output:crd:dir="$out/config/crd/bases"
go run ./hack/crds "$out"/config/crd/bases/*.yaml
# The markers contain the operator's namespace in config/. The chart's copy contains only the rules.
gen rbac:roleName=raftsman-operator paths=./controllers paths=./controllers/backup output:rbac:dir="$out/config/rbac"
gen rbac:roleName=raftsman-operator-signer,fileName=signer_role.yaml paths=./controllers/signer output:rbac:dir="$out/config/rbac"

notice='{{- /* Written by hack/scripts/generate.sh from config/: edit the Go types or markers and run make generate. */ -}}'

# braces escapes {{ in Go comments for use in a template.
braces() { sed -e 's/{{/{{ "{{" }}/g'; }

for crd in "$out"/config/crd/bases/*.yaml; do
  name=$(basename "$crd" .yaml)
  {
    echo "$notice"
    echo '{{- if .Values.crds.enabled }}'
    braces < "$crd" | awk '
      /^  annotations:$/ && !done {
        print "  {{- with (.Values.commonMetadata).labels }}"
        print "  labels:"
        print "    {{- toYaml . | nindent 4 }}"
        print "  {{- end }}"
        print
        print "    {{- with (.Values.commonMetadata).annotations }}"
        print "    {{- toYaml . | nindent 4 }}"
        print "    {{- end }}"
        print "    {{- if .Values.crds.keep }}"
        print "    helm.sh/resource-policy: keep"
        print "    argocd.argoproj.io/sync-options: Prune=false,Delete=false"
        print "    kustomize.toolkit.fluxcd.io/prune: disabled"
        print "    {{- end }}"
        done = 1
        next
      }
      { print }'
    echo '{{- end }}'
  } > "$out/charts/raftsman/templates/crd-${name#*_}.yaml"
done

# rules KIND [FILE] prints the rules of a role in a file of config/rbac, by default role.yaml.
rules() {
  awk -v kind="$1" '
    /^---$/ { inside = 0; rules = 0; next }
    $1 == "kind:" { inside = ($2 == kind) }
    inside && /^rules:$/ { rules = 1; next }
    inside && rules { print }' "$out/config/rbac/${2:-role.yaml}"
}
# cluster_scoped 1|0 passes only the rules for kinds without a namespace, or only the others. A Role must not have the
# former: an administrator of namespaces could not create it. controller-gen merges kinds that have the same verbs into
# one rule, so a rule may have to be split.
cluster_scoped() {
  awk -v wanted="$1" '
    function flush() { if (kinds) printf "%s", rule; rule = ""; kinds = 0 }
    /^- / { flush() }
    /^[- ] [a-zA-Z]+:$/ { field = $NF }
    field == "resources:" && $1 == "-" {
      if (($2 ~ /^(nodes|persistentvolumes|storageclasses)$/) != wanted) next
      kinds++
    }
    { rule = rule $0 "\n" }
    END { flush() }'
}
{
  echo "$notice"
  echo '{{- define "raftsman.clusterRules" -}}'
  rules ClusterRole | cluster_scoped 0
  echo '{{- end -}}'
  echo '{{- define "raftsman.clusterScopedRules" -}}'
  rules ClusterRole | cluster_scoped 1
  echo '{{- end -}}'
  echo '{{- define "raftsman.signerRules" -}}'
  rules ClusterRole signer_role.yaml
  echo '{{- end -}}'
  echo '{{- define "raftsman.ownRules" -}}'
  rules Role
  echo '{{- end -}}'
} > "$out/charts/raftsman/templates/_rules.tpl"

for part in clusterRules clusterScopedRules signerRules ownRules; do
  sed -n "/define \"raftsman.$part\"/,/end -/p" "$out/charts/raftsman/templates/_rules.tpl" | grep -q apiGroups || {
    echo "no rules for $part in config/rbac: check the markers in controllers/ and this script" >&2
    exit 1
  }
done

if $everything; then
  go run -C hack/tools/dashboards . "$out/charts/raftsman/monitoring"
  go run -C hack/tools/protogen . "$out"

  go build -ldflags "-s -w" -o "$out/bin/" ./cmd/raftsman ./cmd/raftsman-operator ./cmd/kubectl-raft
  mkdir -p "$out/hack/tools/surface"
  {
    echo "# The names that users' programs depend on. Written by make generate; main.go describes the format."
    go run ./hack/reference "$out/bin" "$out/config/crd/bases" "$out/docs/reference"
    go run -C hack/tools ./surface json "$PWD"
  } > "$out/hack/tools/surface/current.txt"
  rm -r "$out/bin"
fi

stale=0
while IFS= read -r file; do
  if $check; then
    cmp -s "$out/$file" "$file" || { echo "$file is not up to date: run make generate and commit the result" >&2; stale=1; }
  else
    cmp -s "$out/$file" "$file" || { mkdir -p "$(dirname "$file")"; cp "$out/$file" "$file"; echo "wrote $file"; }
  fi
done < <(cd "$out" && find . -type f | sed 's|^\./||' | sort)

# Remove CRDs and templates whose type no longer exists.
while IFS= read -r file; do
  [ -e "$out/$file" ] && continue
  if $check; then echo "the type for $file no longer exists: run make generate" >&2; stale=1; else rm "$file"; echo "removed $file"; fi
done < <(find config/crd/bases charts/raftsman/templates -name 'crd-*.yaml' -o -path 'config/crd/bases/*.yaml' 2>/dev/null | sort)

exit $stale
