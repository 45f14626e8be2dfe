# Released.pm runs this before each script of a release. Those scripts never change, but some of
# their lines assume that no process stalls. These functions make them wait for events instead.
# shellcheck shell=bash

# A stall and the election after it can take longer than the 5 seconds that the scripts allow.
cairn() { command cairn --timeout 60s "${@/timeout=5s/timeout=60s}"; }

# The scripts sleep only before stale reads, to let the followers catch up.
sleep() { perl -MReleased -e 'Released::wait_for_followers()'; }

# A node is not ready during an election.
curl() {
    local answer deadline=$((SECONDS + 60))
    if [[ $* != */readyz ]]; then
        command curl "$@"
        return
    fi
    while answer=$(command curl "$@") && [[ $answer = 503 ]] && ((SECONDS < deadline)); do
        command sleep 0.1
    done
    echo "$answer"
}
