# SPDX-License-Identifier: Apache-2.0
"""The tables of partitionbench's rows readers, single and groups."""
from figures_rows import Reader, joined, line
from figures_service import SPREAD
from figures_suites import Tables

MIXES = {"sums of a table": "sum: sum",
         "sums of a loaded container": "loaded: loaded",
         "sums, during transfers": "sum with transfers: sum",
         "those transfers": "sum with transfers: transfers",
         "sums, during puts": "sum with puts: sum",
         "those puts": "sum with puts: puts"}
CALLS = {"gets of a record": "key", "SELECTs of a row by its key": "row",
         "records added to a table without rules": "add"}


def rate(what: str) -> Reader:
    return line(f"{what}/s {SPREAD}", "{}|{} to {}")


READS: Tables = {
    "8 readers of 4 partitions, in a second|3 nodes|range|1 node|range": {
        title: joined(rate(rf"{nodes} node\(s\), {mix}") for nodes in (3, 1))
        for title, mix in MIXES.items()},
    "one client, in a second|a directory|range|replicas|range|partitions|range": {
        title: joined(rate(f"one client, {where}: {job}")
                      for where in ("a directory", "replicas", "partitions"))
        for title, job in CALLS.items()},
    "CPU time for 200,000 groups|`query`|its SELECT|`query` divided by SELECT|range": {
        where: line(f"200,000 groups, {where}: .* query {SPREAD} its SELECT {SPREAD} {SPREAD}",
                    "{0:.2f} s|{3:.2f} s|{6:.2f} ×|{7:.2f} to {8:.2f}")
        for where in ("a directory", "replicas")}}
