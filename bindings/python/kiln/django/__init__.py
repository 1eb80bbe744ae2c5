# SPDX-License-Identifier: Apache-2.0
# mypy: disable-error-code="import"
"""The database backend for Django: ENGINE = "kiln.django"."""
import django
from django.core.exceptions import ImproperlyConfigured

# The backend overrides private methods of Django's own, which another version may lack.
if not (3, 2) <= django.VERSION[:2] < (7, 0):
    raise ImproperlyConfigured(
        f"cannot use kiln.django with Django {django.__version__}: it supports Django 3.2 to 6.x; "
        "install one of those versions")
