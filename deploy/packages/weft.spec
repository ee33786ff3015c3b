# Packs the tree that scripts/package has laid out, as it is, and so that the rpm of old systems reads it.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w9.gzdio

Name: weft
Version: %{weft_version}
Release: %{weft_revision}
Summary: Active-active replication for MariaDB and MySQL
License: Apache-2.0
Requires(post): /usr/sbin/useradd, /usr/sbin/groupadd, coreutils

%description
Weft keeps databases in several data centres identical while all of them
accept writes, and streams their changes to programs and message brokers.

Only "weft demo" needs a MariaDB server on the same machine.

%install
cp -a "%{weft_tree}/." "%{buildroot}"

%post -f %{_sourcedir}/after-install

%preun -f %{_sourcedir}/before-remove

%postun -f %{_sourcedir}/after-remove

%files
/usr/bin/weft
/usr/lib/systemd/system/weft@.service
/usr/lib/sysusers.d/weft.conf
/usr/share/bash-completion/completions/weft
/usr/share/fish/vendor_completions.d/weft.fish
/usr/share/zsh/site-functions/_weft
/usr/share/weft
%doc /usr/share/doc/weft
%doc /usr/share/man/man1/*
