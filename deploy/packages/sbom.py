"""sbom.py SBOM LICENCES: writes what is linked into the program, as CycloneDX 1.5, and the licences of all that as text.

It goes by `cargo tree`. Cargo.lock and `cargo metadata` also have what only tests, other systems or the compiler use.
"""

import json
import os
import re
import subprocess
import sys
import uuid
from datetime import datetime, timezone
from pathlib import Path
from urllib.parse import quote

# Libraries in C that a crate brings along, and whose version it has behind the + of its own: name, licence, its text.
BUNDLED = {
    "openssl-src": ("openssl", "Apache-2.0", "openssl/LICENSE.txt"),
    "rdkafka-sys": ("librdkafka", "BSD-2-Clause", "librdkafka/LICENSES.txt"),
    "zstd-sys": ("zstd", "BSD-3-Clause", "zstd/LICENSE"),
}
# Crates that link a C library which a crate of their build brings along.
BUILT_FROM = {"openssl-sys": "openssl-src"}
LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def linked(target):
    """Name and version of each crate in the program, with those that it uses. The program itself comes first."""
    tree = output("cargo", "tree", "--locked", "--package=weft", "--edges=normal,no-proc-macro",
                  f"--target={target}", "--prefix=depth", "--color=never")
    uses, path = {}, []
    for line in tree.splitlines():
        depth, name, version = re.match(r"(\d+)(\S+) v(\S+)", line).groups()
        path[int(depth):] = [(name, version)]
        uses.setdefault((name, version), set())
        if len(path) > 1:
            uses[path[-2]].add((name, version))
    return uses


def purl(kind, name, version):
    return f"pkg:{kind}/{name}@{quote(version)}"


def component(kind, name, version, licence):
    reference = purl(kind, name, version)
    # Old crates write a slash for OR.
    licences = [{"expression": re.sub(r"\s*/\s*", " OR ", licence)}]
    return {"type": "library", "bom-ref": reference, "name": name, "version": version, "licenses": licences,
            "purl": reference}


def main(sbom_file, licences_file):
    rustc = dict(re.findall(r"^(\w+): (.*)$", output("rustc", "-vV"), re.MULTILINE))
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1",
                                 f"--filter-platform={rustc['host']}"))
    packages = {(package["name"], package["version"]): package for package in metadata["packages"]}
    components, depends, texts = [], {}, {}

    def note(name, text):
        texts.setdefault(text.strip(), []).append(name)

    for (name, version), used in linked(rustc["host"]).items():
        package = packages[name, version]
        if not package["license"]:
            sys.exit(f"{name} {version} declares no licence; check whether it may be redistributed")
        # Weft's own are not the crates of those names that others may have published.
        kind = "cargo" if package["source"] else "generic"
        components.append(component(kind, name, version, package["license"]))
        needs = depends[purl(kind, name, version)] = [
            purl("cargo" if packages[crate]["source"] else "generic", *crate) for crate in sorted(used)]
        if not package["source"]:
            continue
        folder = Path(package["manifest_path"]).parent
        files = [file for file in sorted(folder.iterdir()) if file.is_file() and LICENCE_FILE.match(file.name)]
        for file in files:
            note(f"{name} {version}", file.read_text(encoding="utf-8", errors="replace"))
        if not files:
            note(f"{name} {version}", f"{package['license']}. No text comes with the crate; see {package['repository']}")
        if name in BUILT_FROM:
            name, version = next(crate for crate in packages if crate[0] == BUILT_FROM[name])
            folder = Path(packages[name, version]["manifest_path"]).parent
        if name in BUNDLED:
            library, licence, file = BUNDLED[name]
            its_version = re.search(r"\+\D*(.+)", version).group(1)
            components.append(component("generic", library, its_version, licence))
            needs.append(components[-1]["bom-ref"])
            note(f"{library} {its_version}", (folder / file).read_text(encoding="utf-8"))

    program = {**components.pop(0), "type": "application"}
    components.append(component("generic", "rust-std", rustc["release"], "MIT OR Apache-2.0"))
    depends[program["bom-ref"]].append(components[-1]["bom-ref"])
    made = datetime.fromtimestamp(int(os.environ["SOURCE_DATE_EPOCH"]), timezone.utc)
    sbom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"timestamp": made.isoformat(), "component": program},
        "components": sorted(components, key=lambda each: each["bom-ref"]),
        "dependencies": [{"ref": reference, "dependsOn": needs} for reference, needs in sorted(depends.items())],
    }
    sbom["serialNumber"] = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(sbom)).urn
    Path(sbom_file).write_text(json.dumps(sbom, indent=2) + "\n", encoding="utf-8")
    rule = "=" * 79
    parts = ("\n".join([rule, *sorted(set(names)), rule, "", text, "", ""]) for text, names in texts.items())
    Path(licences_file).write_text("".join(parts), encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
