"""The settings for Django's own tests. The driver takes the port from PGPORT."""

import os

GDAL_LIBRARY_PATH = os.path.join(os.environ["GIS_LIBRARIES"], "libgdal.so")
GEOS_LIBRARY_PATH = os.path.join(os.environ["GIS_LIBRARIES"], "libgeos_c.so")
DATABASES = {
    alias: {"ENGINE": "django.contrib.gis.db.backends.postgis", "USER": "postgres", "HOST": "127.0.0.1", "NAME": alias}
    for alias in ("default", "other")
}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
SECRET_KEY = "not secret"
TEST_RUNNER = "django_runner.Runner"
USE_TZ = False
