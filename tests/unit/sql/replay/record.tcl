# SPDX-License-Identifier: Apache-2.0
# tclsh record.tcl FILE.test -- prints what one of SQLite's test files asks of its connection `db`.
#
# The file runs in a safe interpreter, so it reaches no file, process or socket.  Every query finds
# nothing there, and an unknown command does nothing.  Each line of the output is a verb and its
# arguments in hexadecimal: "open FILE", "delete FILE", or "sql TEXT [NAME VALUE]...".

set SCRIPTS_MAX 3000
set COMMANDS_MAX 2000000
set scripts 0

proc emit {verb args} {
    if {[incr ::scripts] > $::SCRIPTS_MAX} { exit 0 }
    puts "$verb [join [lmap word $args {binary encode hex [encoding convertto utf-8 $word]}]]"
}

set tests [interp create -safe]
interp alias $tests emit {} emit
interp hide $tests after
interp hide $tests vwait
interp eval $tests {
    set argv0 test
    set testdir .
    set testprefix ""
    array set tcl_platform {platform unix os Linux}
    array set ::G {isquick 1}
    foreach {name value} {
        LENGTH 1000000 COLUMN 100 SQL_LENGTH 100000 EXPR_DEPTH 1000 COMPOUND_SELECT 500
        VARIABLE_NUMBER 999 ATTACHED 10 FUNCTION_ARG 127 TRIGGER_DEPTH 1000
    } { set SQLITE_MAX_$name $value }

    proc unknown {args} { return "" }
    proc finish_test {} {}
    proc file {args} { if {[lindex $args 0] eq "delete"} { forcedelete {*}$args }; return 0 }
    proc forcedelete {args} { foreach name $args { emit delete $name } }
    proc delete_file {args} { forcedelete {*}$args }
    proc sqlite3 {handle {name ""} args} { if {$handle eq "db"} { emit open $name } }
    proc reset_db {} { forcedelete test.db; sqlite3 db test.db }
    proc drop_all_tables {args} { emit drop }
    proc drop_all_views {args} { emit drop view }
    proc drop_all_indexes {args} { emit drop index }
    foreach name {
        isquick sqlite3_have_codec nonzero_reserved_bytes atomic_batch_write wal_is_wal_mode
    } { proc $name {args} { return 0 } }
    proc working_64bit_int {} { return 1 }

    proc capable {wanted} {
        set absent {fts[1-5]\w*|rtree\w*|icu\w*|stat[34]|debug|has_codec|oversize_cell_check}
        append absent {|allow_rowid_in_view|like_match_blobs|hiddencolumns|rowid32|legacyformat}
        regsub -all "\\m($absent)\\M" $wanted 0 wanted
        regsub -all {[a-z_]\w*} $wanted 1 wanted
        expr $wanted
    }
    proc ifcapable {wanted body {else ""} {otherwise ""}} {
        return -code [catch {uplevel 1 [expr {[capable $wanted] ? $body : $otherwise}]}]
    }

    # The variables that the text names are those of the caller's caller.
    proc script_emit {text} {
        set bound {}
        foreach {all name} [regexp -all -inline {[$:@]((?:::)?[A-Za-z_]\w*)} $text] {
            if {![catch {uplevel 2 [list set $name]} value]} { lappend bound $name $value }
        }
        emit sql $text {*}$bound
        return ""
    }
    proc db {method {text ""} args} {
        switch -- $method {
            eval - one - onecolumn { script_emit $text }
            exists { script_emit $text; return 0 }
            transaction { emit sql BEGIN; catch {uplevel 1 [lindex "{$text} $args" end]}; emit sql END }
        }
    }
    foreach name {execsql execsql2 catchsql execsql_pp execsql_timed} {
        proc $name {text {handle db}} { if {$handle eq "db"} { script_emit $text } }
    }
    proc do_test {name body args} { catch {uplevel #0 $body} }
    proc do_realnum_test {name body args} { do_test $name $body }
    foreach name {do_execsql_test do_catchsql_test do_eqp_test do_timed_execsql_test} {
        proc $name {name text args} { if {$name ne "-db"} { script_emit $text } }
    }
    proc do_select_tests {name args} {
        set options [lrange $args 0 end-1]
        foreach {number text result} [lindex $args end] {
            if {[dict exists $options -repair]} { do_test $name [dict get $options -repair] }
            script_emit $text
            if {[dict exists $options -query]} { script_emit [dict get $options -query] }
        }
    }
}
interp limit $tests commands -value $COMMANDS_MAX

# One command at a time, so that an error does not end the file.
set source [open [lindex $argv 0]]
fconfigure $source -encoding utf-8
set command ""
while {[gets $source line] >= 0} {
    append command $line \n
    if {![regexp {^\S|[\]\}"]\s*$} $line] || ![info complete $command]} continue
    catch {interp eval $tests $command}
    set command ""
}
