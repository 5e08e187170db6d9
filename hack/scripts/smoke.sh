#!/usr/bin/env bash
# Checks that the key of `make quickstart` survives scaling and the loss of the leader, on the cluster of KUBECONFIG.
# It needs only kubectl and curl, so it also runs on clusters that hack/e2e cannot use, such as kind.
set -euo pipefail

step() { echo "== smoke: $*"; }
fail() {
  echo "hack/scripts/smoke.sh: $*" >&2
  exit 1
}
kube() { kubectl --namespace "${NAMESPACE:-default}" "$@"; }

dir=$(mktemp -d)
forward=
trap '[ -z "$forward" ] || kill "$forward"; rm -rf "$dir"' EXIT

# await_members N waits until N members are ready and no operation is in progress.
await_members() {
  kube wait raftcluster/demo --for=jsonpath='{.status.readyReplicas}'="$1" --timeout=5m
  kube wait raftcluster/demo --for=condition=Ready --timeout=5m
}

# read_greeting POD writes the key's entry, as this member serves it, to the file POD.
read_greeting() {
  local port=12379
  kubectl --namespace "${NAMESPACE:-default}" port-forward "pod/$1" $port:2379 > /dev/null &
  forward=$!
  curl --silent --show-error --fail --noproxy '*' --max-time 10 --retry 20 --retry-delay 1 --retry-connrefused \
    --cacert "$dir/ca.crt" --cert "$dir/tls.crt" --key "$dir/tls.key" \
    --data "{\"key\": \"$(printf greeting | base64)\"}" --output "$dir/response" "https://127.0.0.1:$port/v3/kv/range"
  kill "$forward"
  wait "$forward" || true
  forward=
  grep -o '"kvs":\[[^]]*\]' "$dir/response" > "$dir/$1" || fail "$1 does not have the key greeting: $(cat "$dir/response")"
}

for file in ca.crt tls.crt tls.key; do
  kube get secret demo-client -o go-template="{{index .data \"$file\" | base64decode}}" > "$dir/$file"
done
read_greeting demo-0

step "scale to five members"
kube scale raftcluster/demo --replicas=5
await_members 5

leader=$(kube get raftcluster/demo -o jsonpath='{.status.leader}')
step "delete the Pod of the leader, $leader"
kube delete "pod/$leader"
kube wait "pod/$leader" --for=create --timeout=5m
kube wait "pod/$leader" --for=condition=Ready --timeout=5m
await_members 5

step "read the key from a new member"
read_greeting demo-4
cmp -s "$dir/demo-0" "$dir/demo-4" || fail "the key was $(cat "$dir/demo-0"), and is now $(cat "$dir/demo-4")"

step "scale back to three members"
kube scale raftcluster/demo --replicas=3
await_members 3
