"""Runs the job `handle` of the common suite with `sorcha-peer consume --exec`.

Usage: worker_command.py handle ADDRESS CURSOR OPTIONS. worker_handlers.py describes the options.
"""

import json
import os
import sys

# A handler has a process group of its own, so it ends by itself when a test has killed its worker.
HANDLER = """body=$(cut -c -100)
case " $SLOW " in
*" $body "*)
    echo "begun $body $SORCHA_ATTEMPT"
    while [ -e "$HOLD" ] && kill -0 "$PPID"; do sleep 0.05; done ;;
*) sleep "$DURATION" ;;
esac
if [ "$body" = "$BAD" ]; then
    echo "failed $body $SORCHA_ATTEMPT"
    exit 1
fi
echo "done $body $SORCHA_ATTEMPT"
"""
FLAGS = {"concurrency": "--concurrency", "parkAfter": "--park-after"}
TIME_FLAGS = {"backoff": "--backoff", "lease": "--lease"}


def main() -> None:
    _, address, cursor, text = sys.argv[1:]
    options = json.loads(text)
    command = [os.environ["SORCHA_PEER"], "consume", cursor, "--register", "events", "--exec", HANDLER]
    if address != "env":
        command += ["--api", address]
    command += [f"{flag}={options[name]}" for name, flag in FLAGS.items() if name in options]
    command += [f"{flag}={round(options[name] * 1000)}ms" for name, flag in TIME_FLAGS.items() if name in options]
    os.environ["SLOW"] = " ".join(options.get("slow", []))
    os.environ["BAD"] = options.get("bad", "")
    os.environ["HOLD"] = options.get("hold", "")
    os.environ["DURATION"] = str(options.get("seconds", 0))
    os.execv(command[0], command)


main()
