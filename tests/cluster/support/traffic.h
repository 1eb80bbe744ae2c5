/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/traffic.h -- clients that load the rig's cluster, record what they have
 * asked and were told, and judge it afterwards.
 *
 * *Roaming* clients follow MOVED.  They take turns between a *ledger*, whose keys are each written
 * once, so that no loss can hide behind a later write, and a few *registers* that all share (GET,
 * SET, SETNX, INCRBY, DEL).  One *pinned* client for each of the first three nodes reads the
 * registers there whatever it is told, so that a deposed leader is always asked.
 */
#ifndef TESTS_CLUSTER_SUPPORT_TRAFFIC_H
#define TESTS_CLUSTER_SUPPORT_TRAFFIC_H

#include "tests/cluster/support/rig.h"

/* A client gives up on an answer after wait_ms.  It ends with the rig. */
void traffic_start(uint64_t wait_ms);
/* Until so many writes to the ledger, all begun after this call, are acknowledged.  Returns the
 * time at which the first was. */
uint64_t traffic_advance(uint64_t writes);

struct traffic_findings {
    uint64_t acknowledged, operations; /* writes to the ledger; all that the registers have seen */
    uint64_t unknown;                  /* writes that were answered with UNKNOWN */
    uint64_t unanswered;               /* writes whose connection ended, or that took too long */
    uint64_t unanswered_done;          /* of those to the ledger: they have taken effect */
    /* Faults.  The first two are summed over the members. */
    uint64_t lost;      /* acknowledged, and not there */
    uint64_t ghosts;    /* refused, and there */
    uint64_t histories; /* of registers, that are not shown to be linearizable */
    uint64_t strange;   /* answers that the command cannot have */
    uint64_t unequal;   /* members whose digest is not the first one's */
};

/* Stop the clients and look at each member, all of which must be running. */
struct traffic_findings traffic_judge(void);
/* The same, and any fault ends the case. */
struct traffic_findings traffic_verify(void);

#endif
