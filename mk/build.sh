#!/usr/bin/env bash
# Usage: mk/build.sh TITLE MAKE [ARGUMENT…]
#
# Runs make on all cores, unless the calling make was given -j, and shows its progress on standard
# error. On a terminal that is one line which changes; elsewhere it is a line for each tenth.
# Messages of the compiler pass through. With V=1, every step is printed instead.
#
# A step is a recipe that prints two spaces, a word in capitals and a file, like "  CC      x.c".
# A dry run counts the steps first.
#
# The new make also reads the makefiles again, so it finds libraries that were just installed.
set -euo pipefail
shopt -s lastpipe
title=$1
make=("$2" --no-print-directory "${@:3}")

# MAKEFLAGS is the one-letter flags, the other options, and after "--" the variables.
options=${MAKEFLAGS:-}
options=${options%%-- *}
letters=${options%% *}
[[ " $options" == *' -j'* ]] || make+=("-j$(nproc)")
[[ $letters != -* ]] || letters=
if [[ $letters == *[nqt]* || ${V:-} == 1 ]]; then
    exec "${make[@]}"
fi

steps=0 erase=
[[ ! -t 2 ]] || erase=$'\r\033[K'

report() { # TEXT END
    [[ $letters == *s* ]] || printf '%s%s: %s%s' "$erase" "$title" "$1" "$2"
}

show_progress() {
    local line text tenths=0
    while IFS= read -r line; do
        if [[ ! $line =~ ^\ \ [A-Z]+\ +[^\ ]+$ ]]; then
            [[ $line =~ ^make.*(Nothing\ to\ be\ done|is\ up\ to\ date) ]] ||
                printf '%s%s\n' "$erase" "$line"
            continue
        fi
        ((++steps <= total)) || total=$steps
        text="$steps of $total files"
        # Most of the time of an optimized build goes into linking its programs.
        [[ $line != *LINK*/release/*bin/* && $line != *LINK*/release/*bench/* ]] ||
            text+=", optimizing ${line##*/}"
        if [[ $erase ]]; then
            report "$text" ''
        elif [[ $text == *,* ]] || ((steps == 1 || 10 * steps / total > tenths && total >= 100)); then
            tenths=$((10 * steps / total))
            report "$text" $'\n'
        fi
    done
}

total=$("${make[@]}" --dry-run --keep-going 2>/dev/null | grep -cE 'echo "  [A-Z]+ ') || true
"${make[@]}" 2>&1 | show_progress >&2
((steps == 0)) || report "$steps files in $SECONDS s" $'\n' >&2
