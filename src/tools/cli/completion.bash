# Bash completion for cairn. It reads _cairn_table and _cairn_globals, which `cairn completion bash`
# prints before this text. It works with or without the bash-completion package.

# shellcheck disable=SC2154

# Sets $arguments and $options for the command named $1. Fails if there is no such command.
_cairn_find() {
    local name rest
    while IFS=';' read -r name rest; do
        if [[ -n $name && $name == "$1" ]]; then
            options="$_cairn_globals ${rest##*;}"
            arguments=${rest%;*}
            return 0
        fi
    done <<<"$_cairn_table"
    return 1
}

# Prints the next word of each command name that begins with $1, which is "" or such as "node ".
_cairn_names() {
    local name rest
    while IFS=';' read -r name rest; do
        if [[ -n $name && $name == "$1"* ]]; then
            name=${name#"$1"}
            echo "${name%% *}"
        fi
    done <<<"$_cairn_table"
}

_cairn_takes_value() {
    [[ " $options " == *" ${1%%=*}= "* ]]
}

# Offers the keys and directories that begin with $word, from the cluster that the command would
# use. Names that would need shell quoting are omitted.
_cairn_keys() {
    local key
    while IFS= read -r key; do
        [[ $key =~ ^[A-Za-z0-9_./@%+,-]+$ ]] && COMPREPLY+=("$key")
    done < <("${COMP_WORDS[0]}" "${asked[@]}" --timeout 1s ls --limit 200 -- "$word" 2>/dev/null)
    [[ ${#COMPREPLY[@]} -eq 1 && ${COMPREPLY[0]} == */ ]] && compopt -o nospace 2>/dev/null
}

# Prints the names of the cluster's snapshots.
_cairn_snapshots() {
    "${COMP_WORDS[0]}" "${asked[@]}" --timeout 1s snapshot list -o jsonl 2>/dev/null |
        sed -n 's/^{"name":"\([A-Za-z0-9._-]*\)".*/\1/p'
}

_cairn_value() {
    case "$command $1" in
    'restore --at') ;;
    *' --at' | 'undo --to' | 'log --since' | 'log --until') _cairn_snapshots ;;
    esac
    case $1 in
    --consistency) echo linearizable lease stale ;;
    --ack) echo majority all ;;
    --output | -o) echo table json jsonl raw ;;
    --format) echo tsv jsonl json ;;
    --distribution) echo uniform zipfian sequential latest ;;
    esac
}

_cairn() {
    local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]}
    local command='' options=$_cairn_globals arguments='' at=1 count=0 is_ended='' asked=() is_found=''
    COMPREPLY=()
    # bash splits --output=json into three words.
    [[ $word == = ]] && word=''
    [[ $before == = ]] && ((COMP_CWORD > 2)) && before=${COMP_WORDS[COMP_CWORD - 2]}
    for ((; at < COMP_CWORD; at++)); do
        local seen=${COMP_WORDS[at]}
        if [[ $seen == -- ]]; then
            is_ended=yes
        elif [[ -z $is_ended && $seen == -?* ]]; then
            if _cairn_takes_value "$seen"; then
                [[ ${COMP_WORDS[at + 1]} == = ]] && ((at++))
                ((at++))
                [[ $seen == --endpoints ]] && ((at < COMP_CWORD)) && asked=(--endpoints "${COMP_WORDS[at]}")
            fi
        elif [[ -z $is_found ]]; then
            command+=$seen
            if _cairn_find "$command"; then is_found=yes; else command+=' '; fi
        else
            ((count++))
        fi
    done

    local choice=''
    if [[ -z $is_ended && $before == -?* ]] && _cairn_takes_value "$before"; then
        choice=$(_cairn_value "$before")
    elif [[ -z $is_ended && $word == -* ]]; then
        choice=${options//=/}
    elif [[ -z $is_found ]]; then
        choice=$(_cairn_names "$command")
    else
        local names
        read -ra names <<<"$arguments"
        ((count < ${#names[@]})) || count=$((${#names[@]} - 1)) # the last argument may repeat
        local name=''
        ((count < 0)) || name=${names[count]}
        case ${name//[][…]/} in
        KEY | PREFIX | *'|PATH')
            _cairn_keys
            [[ $name == *PATH* && $word == [./]* ]] && compopt -o default 2>/dev/null
            return
            ;;
        WHEN) choice=$(_cairn_snapshots) ;;
        NAME) [[ $command == 'snapshot remove' ]] && choice=$(_cairn_snapshots) ;;
        COMMAND) choice=$(_cairn_names '') ;;
        FILE* | DIR | MOUNTPOINT | SOURCE | -*) compopt -o default 2>/dev/null ;;
        [a-z]*) choice=${name//|/ } ;;
        esac
    fi
    mapfile -t COMPREPLY < <(compgen -W "$choice" -- "$word" | sort -u)
}
complete -F _cairn cairn
