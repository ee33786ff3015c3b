from django.db import migrations, models


def name_books(apps, _):
    apps.get_model("store", "Book").objects.filter(v__gt=0).update(title="named")


class Migration(migrations.Migration):
    dependencies = [("store", "0001_tables")]
    operations = [
        migrations.AddField("Book", "title", models.CharField(max_length=50, null=True, default="new")),
        migrations.RunPython(name_books, atomic=False),
        migrations.AddField("Book", "isbn", models.CharField(max_length=13, null=True, unique=True)),
        migrations.AddField("Book", "readers", models.ManyToManyField("store.Author", related_name="read")),
        migrations.AddIndex("Book", models.Index(fields=["v"], name="book_v")),
        migrations.RemoveField("Author", "nick"),
        migrations.AlterField("Book", "title", models.CharField(max_length=200, null=True)),
    ]
