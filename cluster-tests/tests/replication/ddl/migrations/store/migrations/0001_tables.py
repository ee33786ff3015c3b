from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel("Author", [
            ("id", models.BigAutoField(primary_key=True)),
            ("v", models.IntegerField()),
            ("nick", models.CharField(max_length=20, null=True)),
        ]),
        migrations.CreateModel("Book", [
            ("id", models.BigAutoField(primary_key=True)),
            ("v", models.IntegerField()),
            ("author", models.ForeignKey("store.Author", models.CASCADE, null=True)),
        ]),
    ]
