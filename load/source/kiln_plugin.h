/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/kiln_plugin.h -- the process that reads and writes Parquet and Arrow files.
 *
 * load/parquet/README.md describes the plug-in.  One thread at a time may use a process.
 */
#ifndef LOAD_KILN_PLUGIN_H
#define LOAD_KILN_PLUGIN_H

#include <sys/types.h>

#include "load/parquet/parquet_host.h"
#include "load/parquet/parquet_wire.h"

/* All zero: there is no process. */
struct load_plugin {
    pid_t pid;
    int socket;
    uint64_t memory_bytes; /* its limit */
};

/* Start a process, or take the idle one.  Returns FTK_UNSUPPORTED, with what to install, if there
 * is no plug-in.  If that is pyarrow, the first reply may have this error instead. */
ftk_status load_plugin_start(uint64_t memory_bytes, struct load_plugin *plugin_out);
/* End the process.  If it `is_idle`, between two requests, it may be kept for the next file. */
void load_plugin_stop(struct load_plugin *plugin, bool is_idle);
void load_plugin_idle_stop(void);

/* Each of these returns the plug-in's own error if it has reported one, or else how it has ended.
 * The caller keeps `descriptor`, which may be -1. */
ftk_status load_plugin_request(struct load_plugin *plugin, enum parquet_kind kind,
                               struct parquet_request request, int descriptor);
ftk_status load_plugin_send(struct load_plugin *plugin, struct ftk_span bytes);
ftk_status load_plugin_receive(struct load_plugin *plugin, struct parquet_message **message_out);

#endif
