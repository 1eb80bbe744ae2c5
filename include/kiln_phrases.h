/* SPDX-License-Identifier: Apache-2.0 */
#include "kiln_frontend.h"
