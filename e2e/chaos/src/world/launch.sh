#!/bin/sh
# Stands in for `sorcha-peer run --config FILE`, for a machine's service and for the operator. It waits while the harness keeps the peer
# down, and then becomes the machine's own program.
set -eu
machine=${3%/*}
echo $$ >"$machine/pid"
# The operator may stop a peer that is still kept down, which is no crash. `exec` removes the trap.
trap 'exit 0' TERM
while [ -e "$machine/down" ]; do sleep 0.2; done
. "$machine/environment"
printf '{"event":"launched","peer":"%s","program":"%s"}\n' "${machine##*/}" "$(readlink "$machine/sorcha-peer")" >>"$EVENTS_FILE"
exec setpriv --regid "$GROUP_ID" --keep-groups "$machine/sorcha-peer" "$@"
