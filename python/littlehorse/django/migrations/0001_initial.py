"""Creates the table of the outbox."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True

    operations = [
        migrations.CreateModel(
            name="OutboxRow",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("stream", models.CharField(db_index=True, max_length=32)),
                ("title", models.CharField(max_length=255)),
                ("message", models.TextField()),
                ("due_ms", models.BigIntegerField(db_index=True)),
                ("refusals", models.IntegerField(default=0)),
                ("error", models.TextField(blank=True, default="")),
            ],
            options={"db_table": "littlehorse_outbox", "default_permissions": ()},
        ),
    ]
