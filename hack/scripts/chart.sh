#!/usr/bin/env bash
# Lints and packages the Helm charts: hack/scripts/chart.sh DIRECTORY [REPOSITORY:TAG@DIGEST URL]. Without the last two
# arguments the packaged charts ask for an image, like those in the tree. With them they install that image, and their
# links lead to the repository at URL.
set -euo pipefail
cd "$(dirname "$0")/../.."
fail() { echo "hack/scripts/chart.sh: $*" >&2; exit 2; }
[ $# -eq 1 ] || [ $# -eq 3 ] || fail "usage: hack/scripts/chart.sh DIRECTORY [REPOSITORY:TAG@DIGEST URL]"
image=${2:-} url=${3:-}
helm=$(command -v helm) || helm=$(go run -C hack/devcluster . tool helm)

top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT
cp -r charts/raftsman charts/raftcluster "$top"

# fill CHART KEY VALUE sets the only empty value with that key in the copy of a chart.
fill() {
  local values=$top/$1/values.yaml empty="^\\( *$2:\\) \"\"\$"
  [ "$(grep -c "$empty" "$values")" = 1 ] || fail "cannot set $2: adapt this script to charts/$1/values.yaml"
  sed -i "s|$empty|\\1 \"$3\"|" "$values"
}

if [ -n "$image" ]; then
  version=$(sed -n 's/^version: //p' charts/raftsman/Chart.yaml)
  tagged=${image%@*}
  fill raftsman repository "${tagged%:*}"
  fill raftsman tag "${tagged##*:}"
  fill raftsman digest "${image#*@}"
  sed -i "/^annotations:/a\\  raftsman.dev/image: $image" "$top/raftsman/Chart.yaml" # see templates/_names.tpl
  fill raftsman runbookURL "$url/blob/v$version/docs/guides/runbooks.md"
  fill raftcluster image "$image"
  for chart in raftsman raftcluster; do
    printf 'home: %s\nsources: ["%s"]\n' "$url" "$url" >> "$top/$chart/Chart.yaml"
  done
fi

"$helm" lint --strict "$top/raftsman" --set "image.repository=localhost/raftsman"
"$helm" lint --strict "$top/raftcluster" --set "test.image=localhost/raftsman"
"$helm" package "$top/raftsman" "$top/raftcluster" --destination "$1"
