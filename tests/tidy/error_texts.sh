#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# tests/tidy/error_texts.sh FOLDER... -- name every place that matches the message of an error.
#
# Messages change between releases.  Decide by a status, by a reply's code (resp_code_is) or by state.
# Exit code 0: none; 1: some, one line each on stdout.
message='([^;(),]|\(\))*(error|cause|reason|message|errstr)'
search="\\b(strstr|strcasestr|memmem|strncmp|strncasecmp|[a-z_]*begins|[a-z_]*starts_with)\\($message"
equals="\\b(strcmp|strcasecmp|memcmp)\\(${message}[^;]*, \""
past_code='\b(str[a-z]*(cmp|str)|memcmp|[a-z_]*(begins|reply_is|code_is))\([^;]*, "-?[A-Z]{3,} +[A-Z]?[a-z<]'
! find "$@" -name '*.[ch]' -exec grep -nHE "$search|$equals|$past_code" {} +
