//! Locates and runs the servers that this repository's install scripts unpack into their own directories,
//! outside the system's packages.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A server in a directory of its own.
#[derive(Debug)]
pub(super) struct Unpacked {
    pub(super) script: &'static str,
    /// Environment variable that names another directory.
    pub(super) variable: &'static str,
    /// The directory's name among those of other servers.
    pub(super) directory: &'static str,
}

/// Where a server's program may be in its directory: from Debian's packages, or from conda-forge's.
const PROGRAMS: [&str; 2] = ["usr/sbin/mariadbd", "usr/sbin/mysqld"];
const OF_CONDA: &str = "bin/mysqld";

impl Unpacked {
    pub(super) fn root(&self) -> PathBuf {
        let variable = |name| std::env::var_os(name).map(PathBuf::from);
        variable(self.variable).unwrap_or_else(|| {
            let cache = variable("XDG_CACHE_HOME")
                .unwrap_or_else(|| variable("HOME").unwrap_or_else(|| PathBuf::from("/root")).join(".cache"));
            cache.join("weft/servers").join(self.directory)
        })
    }

    pub(super) fn is_there(&self) -> bool {
        let root = self.root();
        root.join(OF_CONDA).exists() || PROGRAMS.iter().any(|program| root.join(program).exists())
    }

    /// The server's program with the places of what it reads beside its data.
    pub(super) fn server(&self) -> Command {
        let root = self.root();
        let (mut command, base, plugins) = if root.join(OF_CONDA).exists() {
            (Command::new(root.join(OF_CONDA)), root.clone(), "lib/plugin")
        } else {
            let program = PROGRAMS.iter().find(|program| root.join(program).exists());
            (self.command(program.unwrap_or(&PROGRAMS[0])), root.join("usr"), "lib/mysql/plugin")
        };
        let (share, plugins) = (self.share(), base.join(plugins));
        command.args(["--no-defaults", "--user=root"]);
        for (key, place) in [
            ("basedir", base),
            ("lc-messages-dir", share.clone()),
            ("character-sets-dir", share.join("charsets")),
            ("plugin-dir", plugins),
        ] {
            command.arg(format!("--{key}={}", place.display()));
        }
        command
    }

    /// A client program.
    pub(super) fn client(&self, name: &str) -> Command {
        let of_conda = self.root().join("bin").join(name);
        if of_conda.exists() { Command::new(of_conda) } else { self.command(&format!("usr/bin/{name}")) }
    }

    /// A program of Debian's packages, run by the loader and the libraries that it was built for.
    fn command(&self, program: &str) -> Command {
        let root = self.root();
        let path = |place: &Path| place.display().to_string();
        let libraries = ["usr/lib/x86_64-linux-gnu", "lib/x86_64-linux-gnu"].map(|place| root.join(place));
        let loader =
            libraries.iter().map(|place| place.join("ld-linux-x86-64.so.2")).find(|file| file.exists());
        let mut command = Command::new(loader.unwrap_or_else(|| libraries[0].join("ld-linux-x86-64.so.2")));
        let [of_usr, of_root] = &libraries;
        let search = [path(of_usr), path(of_root), path(&root.join("usr/lib/mysql"))].join(":");
        command.args(["--library-path", &search, &path(&root.join(program))]);
        command
    }

    /// What the server reads beside its data.
    fn share(&self) -> PathBuf {
        let root = self.root();
        let places = ["usr/share/mariadb", "usr/share/mysql", "share/mysql"].map(|place| root.join(place));
        places.iter().find(|place| place.join("charsets").exists()).unwrap_or(&places[0]).clone()
    }

    /// The statements that make MariaDB's system tables: what the unpacked `mariadb-install-db`, which finds nothing
    /// but where it would be installed, gives its server.
    pub(super) fn system_tables(&self) -> Vec<u8> {
        let share = self.share();
        let mut sql = b"CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket=NULL;\n".to_vec();
        for file in [
            "system_tables",
            "performance_tables",
            "system_tables_data",
            "add_gis_sp_bootstrap",
            "sys_schema",
        ] {
            let names =
                ["mariadb", "mysql", "maria"].map(|flavour| share.join(format!("{flavour}_{file}.sql")));
            match names.iter().find(|name| name.exists()) {
                Some(name) => sql.extend(
                    std::fs::read(name)
                        .unwrap_or_else(|error| panic!("cannot read {}: {error}", name.display())),
                ),
                // Since 10.6.
                None if file == "sys_schema" => {}
                None => panic!("{} has no {file}", share.display()),
            }
        }
        sql
    }
}
