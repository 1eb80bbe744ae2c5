#compdef kiln
# SPDX-License-Identifier: Apache-2.0
# Completion of kiln(1) for zsh.  It knows no command: it asks "kiln complete".

local -a before answer expl

before=("${(@Q)words[1,CURRENT-1]}")
before=("${(@)before/#\~\//$HOME/}")
answer=("${(@f)$("$before[1]" complete -- "${(@)before[2,-1]}" "${(Q)PREFIX}" 2>/dev/null)}")
case $answer[1] in
files) _files ;;
directories) _files -/ ;;
words) _wanted values expl 'kiln' compadd -- "${(@)answer[2,-1]}" ;;
esac
