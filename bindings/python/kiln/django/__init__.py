# SPDX-License-Identifier: Apache-2.0
"""The database backend for Django: ENGINE = "kiln.django"."""
