#compdef cairn
# Completion of cairn for zsh. To try it, after compinit:
#     source <(cairn completion zsh)

_cairn() {
    local program=${${(Q)words[1]}/#\~\//$HOME/} typed=$PREFIX lines line word
    local -a plain directories
    whence -p -- $program >/dev/null || program=cairn
    [[ $compstate[quote] == \' ]] || typed=${(Q):-$compstate[quote]$PREFIX$compstate[quote]}
    lines=$(command $program __complete "${(@Q)words[2,CURRENT-1]}" "$typed" 2>/dev/null)
    if (($? == 100)); then
        compset -P 1 '--*='
        _files
        return
    fi
    for line in ${(f)lines}; do
        word=${line%%$'\t'*}
        line=${word//:/\\:}${${line:$#word}/$'\t'/:} # WORD:DESCRIPTION
        if [[ $word == */ ]]; then directories+=($line); else plain+=($line); fi
    done
    _describe cairn plain -- directories -S ''
}

if [[ $funcstack[1] == _cairn ]]; then # loaded from $fpath
    _cairn "$@"
else
    compdef _cairn cairn
fi
