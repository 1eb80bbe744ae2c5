/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/cpus.h -- how many processors this process may use. */
#ifndef FTK_CPUS_H
#define FTK_CPUS_H

#include <stdint.h>

/* Those in the calling thread's affinity mask, or fewer if the control group had a quota at the
 * first call.  At least 1. */
uint32_t ftk_cpus(void);

#endif
