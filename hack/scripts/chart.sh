#!/usr/bin/env bash
# Lints and packages the Helm chart: hack/scripts/chart.sh DIRECTORY [REPOSITORY:TAG]. The second argument becomes the
# default image of the packaged chart.
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -eq 1 ] || [ $# -eq 2 ] || { echo "usage: hack/scripts/chart.sh DIRECTORY [REPOSITORY:TAG]" >&2; exit 2; }
image=${2:-}
helm=$(command -v helm) || helm=$(go run -C hack/devcluster . tool helm)

top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT
chart=$top/raftsman
cp -r charts/raftsman "$chart"

if [ -n "$image" ]; then
  sed -e "/^image:/,/^\$/s|^  repository: .*|  repository: ${image%:*}|" \
    -e "/^image:/,/^\$/s|^  tag: .*|  tag: \"${image##*:}\"|" charts/raftsman/values.yaml > "$chart/values.yaml"
  rendered=$("$helm" template raftsman "$chart")
  [[ $rendered == *"image: \"$image\""* ]] || {
    echo "hack/scripts/chart.sh: cannot set the image: adapt this script to charts/raftsman/values.yaml" >&2
    exit 1
  }
fi

"$helm" lint --strict "$chart"
"$helm" package "$chart" --destination "$1"
