#!/usr/bin/env bash
# Lints and packages the Helm charts: hack/scripts/chart.sh DIRECTORY [REPOSITORY:TAG]. The second argument becomes the
# default image of the packaged charts.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -eq 1 ] || [ $# -eq 2 ] || { echo "usage: hack/scripts/chart.sh DIRECTORY [REPOSITORY:TAG]" >&2; exit 2; }
image=${2:-}
helm=$(command -v helm) || helm=$(go run -C hack/devcluster . tool helm)

top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT
chart=$top/raftsman
cp -r charts/raftsman charts/raftcluster "$top"

if [ -n "$image" ]; then
  sed -e "/^image:/,/^\$/s|^  repository: .*|  repository: ${image%:*}|" \
    -e "/^image:/,/^\$/s|^  tag: .*|  tag: \"${image##*:}\"|" charts/raftsman/values.yaml > "$chart/values.yaml"
  rendered=$("$helm" template raftsman "$chart")
  [[ $rendered == *"image: \"$image\""* ]] || {
    echo "hack/scripts/chart.sh: cannot set the image: adapt this script to charts/raftsman/values.yaml" >&2
    exit 1
  }
  sed -e "s|^  image: .*|  image: $image|" charts/raftcluster/values.yaml > "$top/raftcluster/values.yaml"
fi

"$helm" lint --strict "$chart" "$top/raftcluster"
"$helm" package "$chart" "$top/raftcluster" --destination "$1"
