# Completion of cairn for bash, with or without the bash-completion package. To try it:
#     source <(cairn completion bash)
# shellcheck shell=bash

# Splits the line before the cursor into $words, without quotes; COMP_WORDS is also split at = and :.
# Sets $quote to the quote that is still open. Readline replaces only the text $1 at the end of the
# line, so $kept is the length of the part of the last word that stays.
_cairn_split() {
    local line=${COMP_LINE:0:COMP_POINT} letter word='' is_word=''
    while [[ -n $line ]]; do
        letter=${line:0:1} line=${line:1}
        case $quote$letter in
        [[:space:]])
            [[ -z $is_word ]] || words+=("$word")
            word='' is_word='' kept=0
            continue
            ;;
        \'\' | \"\") quote='' ;;
        \' | \") quote=$letter ;;
        \\ | \"\\) word+=${line:0:1} line=${line:1} ;;
        *) word+=$letter ;;
        esac
        is_word=yes
        ((${#line} < ${#1})) || kept=${#word}
    done
    words+=("$word")
}

_cairn() {
    local words=() quote='' kept=0 program lines word status=0
    _cairn_split "$2"
    program=$(type -P "${words[0]/#\~\//$HOME/}") || program=cairn
    lines=$("$program" __complete "${words[@]:1}" 2>/dev/null) || status=$?
    ((status != 100)) || compopt -o default 2>/dev/null
    COMPREPLY=()
    while IFS=$'\t' read -r word _ && [[ -n $word ]]; do
        [[ $word != */ ]] || compopt -o nospace 2>/dev/null
        word=${word:kept}
        if [[ -z $quote ]]; then
            [[ -z $word ]] || printf -v word %q "$word"
        elif [[ $word == *[\'\"\$\`!]* ]]; then
            continue # it could end the open quote, or be expanded inside it
        fi
        COMPREPLY+=("$word")
    done <<<"$lines"
}
complete -F _cairn cairn
