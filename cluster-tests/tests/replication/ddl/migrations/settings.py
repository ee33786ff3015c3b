"""A Django project whose only part is the migrations of `store`."""

import os

INSTALLED_APPS = ["store"]
SECRET_KEY = "none"
USE_TZ = True
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.mysql",
        "NAME": "shop",
        "USER": "root",
        "HOST": "127.0.0.1",
        "PORT": os.environ["PORT"],
    }
}
