# SPDX-License-Identifier: Apache-2.0
# Completion of kiln(1) for bash.  It knows no command: it asks "kiln complete".

_kiln() {
    local line=${COMP_LINE:0:COMP_POINT} words=() word= begun= quote= kept=0 c i kind choice

    # The words without their quotes; nothing of the line is evaluated.  Readline replaces only
    # what is behind an open quote, a colon or an equals sign, so `kept` characters stay.
    for ((i = 0; i < ${#line}; i++)); do
        c=${line:i:1}
        case $quote$c in
        "''" | '""') quote= kept=0 ;;
        \' | \") quote=$c begun=1 kept=${#word} ;;
        \\ | \"\\) word+=${line:(++i):1} begun=1 ;;
        [[:space:]]) [[ $begun ]] && words+=("$word"); word= begun= kept=0 ;;
        [:=]) word+=$c begun=1; [[ $COMP_WORDBREAKS == *"$c"* ]] && kept=${#word} ;;
        *) word+=$c begun=1 ;;
        esac
    done
    words=("${words[@]/#\~\//$HOME/}")

    COMPREPLY=()
    {
        read -r kind
        while IFS= read -r choice; do
            choice=${choice:kept}
            case $quote in
            \') choice=${choice//\'/\'\\\'\'} ;;
            \") choice=$(sed 's/[\\"$`]/\\&/g; s/!/"\\!"/g' <<<"$choice") ;;
            *) printf -v choice %q "$choice" ;;
            esac
            COMPREPLY+=("$choice")
        done
    } < <("${words[0]}" complete -- "${words[@]:1}" "$word" 2>/dev/null)
    case $kind in
    files) compopt -o default ;;
    directories) compopt -o dirnames ;;
    esac
}

complete -F _kiln kiln
