#!/usr/bin/env bash
# Runs a login shell in the sandbox of a directory: enter.sh DIRECTORY USER [ARGUMENTS OF BASH...]
set -euo pipefail
dir=$1
user=$2

# A process outside the sandbox's control groups could not read its memory limit.
while read -r group; do
  mkdir -p "$group/shell" # in version 2, a group with children must have no processes of its own
  echo $$ > "$group/shell/cgroup.procs"
done < "$dir/groups"

exec nsenter --all --target "$(cat "$dir/pid")" \
  setpriv --reuid "$user" --regid "$user" --init-groups --reset-env bash --login "${@:3}"
