#!/usr/bin/env bash
# quickstart-forward.sh NAMESPACE ETCDCTL [ARGS...] runs etcdctl with a port that is forwarded to the Service demo. The
# port is forwarded only while etcdctl runs.
set -euo pipefail
namespace=$1
etcdctl=$2
shift 2

log=$(mktemp)
kubectl -n "$namespace" port-forward service/demo :2379 > "$log" 2>&1 &
forward=$!
trap 'kill "$forward" 2> /dev/null || true; wait "$forward" 2> /dev/null || true; rm -f "$log"' EXIT

port=
while [ -z "$port" ]; do
  if ! kill -0 "$forward" 2> /dev/null || [ $SECONDS -ge 30 ]; then
    echo "cannot forward a port to Service $namespace/demo: $(cat "$log")" >&2
    exit 1
  fi
  sleep 0.1
  port=$(sed -n 's/^Forwarding from 127.0.0.1:\([0-9]*\) .*/\1/p' "$log")
done

"$etcdctl" --endpoints="https://127.0.0.1:$port" "$@"
