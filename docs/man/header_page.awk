# SPDX-License-Identifier: Apache-2.0
# Convert a public header to mdoc.  It is in awk because `make install` does not need Python.
#
# The first comment begins with "NAME.h -- summary".  Any other comment describes the declarations
# that follow it, up to an empty line or the next comment.  Inside a comment:
#   " - text"             is an item of a list
#   "  KILN_NAME  text"   is an item of a list of statuses
#   other indented lines  continue an item, or else keep their layout

function escaped(text) {
    gsub(/\\/, "\\\\e", text)
    return text ~ /^[.']/ ? "\\&" text : text
}

# Close the open block, and open one of this kind: "text", "code", "bullets", "tags", "calls" or "".
function enter(kind) {
    if (kind == block) return
    if (block == "code") print ".Ed"
    if (block == "bullets" || block == "tags") print ".El"
    if (kind != "" && !is_first) print ".Pp"
    if (kind == "code") print ".Bd -literal -compact"
    if (kind == "bullets") print ".Bl -bullet -compact"
    if (kind == "tags") print ".Bl -tag -width KILN_UNSUPPORTED -compact"
    if (kind != "") is_first = 0
    block = kind
}

# mdoc wants each sentence on a new line.
function prose(text,    count, sentences, i) {
    sub(/^ +/, "", text)
    while (match(text, /`[^`]+`|\*[a-z][a-z ]*[a-z]\*/))
        text = substr(text, 1, RSTART - 1) "\001" substr(text, RSTART + 1, RLENGTH - 2) "\002" \
            substr(text, RSTART + RLENGTH)
    gsub(/\.  /, ".\n", text)
    count = split(text, sentences, "\n")
    for (i = 1; i <= count; i++) {
        text = escaped(sentences[i])
        sub(/^errors:/, "Errors:", text)
        gsub(/\001/, "\\fI", text)
        gsub(/\002/, "\\fP", text)
        print text
    }
}

function comment_line(text,    end) {
    if (text == "") {
        enter("")
    } else if (sub(/^ +- /, "", text)) {
        enter("bullets")
        print ".It"
        prose(text)
    } else if (match(text "  ", /^   ?KILN_[A-Z_, ]*[A-Z]  /)) {
        end = RLENGTH
        enter("tags")
        match(text, /KILN/)
        print ".It " substr(text, RSTART, end - RSTART - 1)
        prose(substr(text, end))
    } else if (block == "bullets" && text ~ /^ / || block == "tags" && text ~ /^    /) {
        prose(text)
    } else if (text ~ /^ / && block != "tags") {
        enter("code")
        print escaped(text)
    } else {
        enter("text")
        prose(text)
    }
}

# Print the pending comment.  After prototypes, it is indented below them.
function flush(    is_indented, i) {
    if (line_count == 0) return
    is_indented = block == "calls"
    enter("")
    if (is_indented) {
        print ".Bl -item -offset indent -compact\n.It"
        is_first = 1
    }
    for (i = 1; i <= line_count; i++) comment_line(lines[i])
    enter("")
    if (is_indented) print ".El"
    line_count = 0
}

function title(    name, summary) {
    name = summary = lines[1]
    sub(/\.h -- .*/, "", name)
    sub(/^[^ ]* -- /, "", summary)
    sub(/\.$/, "", summary)
    print ".Dt " toupper(name) " 3\n.Os\n.Sh NAME\n.Nm " name "\n.Nd " summary
    print ".Sh SYNOPSIS\n.In " (lines[2] ~ /^A part of kiln\.h/ ? "kiln" : name) ".h"
    print ".Sh DESCRIPTION"
    lines[1] = ""
    is_first = has_title = 1
    flush()
}

function prototype(text,    remark, type, depth, argument, i, c) {
    if (match(text, /\/\*.*\*\//)) remark = substr(text, RSTART, RLENGTH)
    sub(/^(KILN_API|static inline) /, "", text)
    gsub(/ +/, " ", text)
    if (block == "calls") print ".br"
    enter("calls")
    match(text, /kiln_[a-z0-9_]*\(/)
    type = substr(text, 1, RSTART - 1)
    sub(/ $/, "", type)
    print ".Vt " type "\n.Fo " substr(text, RSTART, RLENGTH - 1)
    for (i = RSTART + RLENGTH; depth >= 0 && i <= length(text); i++) {
        c = substr(text, i, 1)
        depth += (c == "(") - (c == ")")
        if (depth < 0 || c == ",") { # also inside a callback's type, so that its line can break
            print ".Fa \"" argument "\""
            argument = ""
        } else if (argument c != " ") {
            argument = argument c
        }
    }
    print ".Fc"
    if (remark != "") print escaped(remark)
}

/^#ifdef __cplusplus/, /^#endif/ { next }
/^\/\* (SPDX|clang-format)/ || /^#(if|endif|include)/ || /^#define [A-Z_]*$/ { next }

/^\/\* ---- / {
    flush()
    enter("")
    gsub(/^\/\* -+ | -+ \*\/$/, "")
    print ".Ss " toupper(substr($0, 1, 1)) substr($0, 2)
    is_first = 1
    next
}

/^\/\*/ {
    flush()
    enter("")
    do {
        is_last = sub(/ *\*\/$/, "")
        sub(/^(\/| )\* ?/, "")
        if (line_count > 0 || $0 != "") lines[++line_count] = $0
    } while (!is_last && (getline) > 0)
    if (!has_title) title()
    next
}

/^KILN_API / {
    for (declaration = $0; declaration !~ /;/ && (getline) > 0;) declaration = declaration " " $0
    prototype(declaration)
    next
}

/^static inline .*_init\(/ {
    prototype($0)
    while ($0 !~ /}$/ && (getline) > 0) continue
    lines[++line_count] = "Set `size`, and give the other members their defaults."
    flush()
    next
}

/^$/ {
    flush()
    enter("")
    next
}

{
    flush()
    enter("code")
    print escaped($0)
}
