#!/bin/sh
# Writes the body of every transaction of a register into a directory, each once, with curl and jq.
# Stop it and start it again: it goes on where it was. It exits with 1 at transactions that it has missed.
#
#   follow.sh orders ./inbox
set -eu
export LC_ALL=C
register=$1 directory=$2
address=${SORCHA_PEER:-127.0.0.1:7451}
peer=http://$address/v1

# The administrator's token goes only to the usual port of this machine.
token_file=${SORCHA_TOKEN_FILE:-}
if [ -z "$token_file" ] && [ "$address" = 127.0.0.1:7451 ] && [ -r /var/lib/sorcha/admin.token ]; then
    token_file=/var/lib/sorcha/admin.token
fi
token=${SORCHA_TOKEN:-}
[ -n "$token" ] || [ -z "$token_file" ] || token=$(cat "$token_file")

# The token goes through standard input, because every user can read a program's arguments.
call() {
    curl --silent --show-error --header @- "$@" <<END
${token:+Authorization: Bearer $token}
END
}

# A cursor's name has at most 63 characters of a-z 0-9 . _ - and a register may have any.
name=follow-$register
if [ ${#name} -gt 63 ] || [ -n "$(printf %s "$name" | tr -d a-z0-9._-)" ]; then
    readable=$(printf %s "$register" | tr A-Z a-z | tr -c a-z0-9._- - | cut -c 1-40)
    # The checksum tells registers apart that look the same so.
    name=follow-$readable-$(printf %s "$register" | cksum | cut -d ' ' -f 1)
fi
cursor=${SORCHA_CURSOR:-$name}

field() { printf %s "$data" | jq --raw-output ".$1"; }

say() { echo "follow.sh: $*" >&2; }

acknowledge() {
    call --fail --output /dev/null --request POST "$peer/cursors/$cursor/ack?position=$1&generation=$generation" || exit
}

# `set -e` has no effect in here, because the loop below tests the result.
take() {
    case $event in
    open) generation=$(field generation) ;;
    transaction)
        id=$(field id)
        # Whole or not at all: a file with this name is never half of one, even after a power cut.
        call --fail --output "$directory/.$id" "$peer/transactions/$id/body" || exit
        sync "$directory/.$id" && mv "$directory/.$id" "$directory/$id" && sync "$directory" || exit 9
        # Only now: what is not acknowledged comes again.
        acknowledge "$(field position)"
        echo "$id"
        ;;
    gap)
        say "positions $(field from) to $(field to) were deleted before they were read"
        [ -n "${SKIP_MISSED:-}" ] || { say "to go on without them, run this once with SKIP_MISSED=1"; exit 9; }
        acknowledge "$(field to)"
        ;;
    end) refused ;;
    esac
}

# Ends with 9 where another try would be refused too: a value is wrong, or another program follows with this cursor.
refused() {
    say "$(field detail)"
    case $(field status) in
    408 | 429 | 5*) ;;
    *) exit 9 ;;
    esac
}

mkdir -p "$directory"
while :; do
    call --no-buffer --get --data-urlencode "register=$register" \
        --data-urlencode "cursor=$cursor" "$peer/subscribe?bodies=none" | {
        while IFS= read -r line || [ -n "$line" ]; do
            case $line in
            'event: '*) event=${line#event: } ;;
            'data: '*) data=${line#data: } && take ;;
            '{'*) data=$line && refused ;;
            esac
        done
    } || [ $? != 9 ] || exit 1
    sleep 1
done
