# Completion of cairn for fish. To try it:
#     cairn completion fish | source

function __cairn_complete
    set -l words (commandline --current-process --cut-at-cursor --tokenize)
    set -l token (commandline --current-token --cut-at-cursor)
    set -l typed (string unescape -- "$token")
    set -l program (command --search -- (string replace --regex '^~/' ~/ -- $words[1]))
    or set program cairn
    command $program __complete $words[2..] "$typed" 2>/dev/null
    if test $status = 100
        complete --do-complete "__cairn_files $token" # an unknown command gets files
    end
end

complete --command cairn --erase
complete --command cairn --no-files --arguments '(__cairn_complete)'
