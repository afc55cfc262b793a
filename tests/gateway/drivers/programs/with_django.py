"""The application for Django, with persistent connections."""

import os

import django
from django import db
from django.conf import settings
from django.db import models, transaction

from scenarios import Application

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"], "CONN_MAX_AGE": None}})
django.setup()


class Entry(models.Model):
    key = models.IntegerField(null=True)
    item = models.IntegerField(null=True)

    class Meta:
        app_label = "drivers"
        db_table = "entries"


class DjangoApplication(Application):
    errors = db.Error

    def open(self, _key):
        db.connection.close()
        db.connection.ensure_connection()

    def insert(self, key, item):
        Entry.objects.create(key=key, item=item)

    def insert_duplicate(self):
        Entry.objects.create(id=0)

    def transaction(self):
        return transaction.atomic()

    def end_request(self):
        db.close_old_connections()


DjangoApplication().serve()
