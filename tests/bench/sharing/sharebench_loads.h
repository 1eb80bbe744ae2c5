/* SPDX-License-Identifier: Apache-2.0 */
/* tests/bench/sharing/sharebench_loads.h -- the rows in which one process loads much data. */
#ifndef SHAREBENCH_LOADS_H
#define SHAREBENCH_LOADS_H

/* The path of the database, which each measurement replaces.  It is borrowed. */
void loads_path_set(const char *path);

double query_after_insert(void); /* ms */
/* The CPU time of both processes, to that of the load alone. */
double load_beside_reader(void);
double load_beside_writer(void);
double load_polled(void); /* the loader's elapsed time with four polling readers, to without */

#endif
