#!/usr/bin/env bash
# Runs a search for bugs: hack/scripts/search.sh PREFIX REPLAY COMMAND [ARGUMENT ...].
#
# A failure on a random seed may never recur, and often only the last lines of the output survive. So if COMMAND fails
# or is interrupted, its output stays in a file whose path begins with PREFIX, and the last lines name that file and
# the commands that replay the failure. These are the cases that seeds.Try has begun and that have not passed: after a
# crash, all that were running. Without any, it is REPLAY, which repeats the whole search.
set -euo pipefail
prefix=$1
replay=$2
shift 2

mkdir -p "$(dirname "$prefix")"
report=$prefix-$(date -u +%Y%m%d-%H%M%S)-$$.log
cases=${report%.log}.cases
mkdir "$cases"
trap 'rm -r "$cases"' EXIT

# An interrupt ends COMMAND, but neither tee nor this script: a search that hangs has a seed too. tee inherits the
# ignored signal, because its option -i would take effect only after it has started.
trap '' INT
status=0
(trap - INT && RAFTSMAN_OPEN_CASES=$cases exec "$@") 2>&1 | tee "$report" || status=$?
if ((status == 0)); then
  rm "$report"
  exit
fi

open=$(find "$cases" -type f -exec cat {} + | sort)
commit=$(git describe --always --dirty 2> /dev/null || echo unknown)
{
  printf '\nThe search ended with status %d at commit %s.\n' "$status" "$commit"
  echo "report: $report"
  sed 's/^/replay: /' <<< "${open:-$replay}"
} | tee -a "$report"
exit "$status"
