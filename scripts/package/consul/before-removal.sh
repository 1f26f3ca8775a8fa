#!/bin/sh
# For dpkg and rpm, which also call it in an upgrade. The user, the files and the data are kept.
case "$1" in remove | 0) ;; *) exit 0 ;; esac

[ ! -d /run/systemd/system ] || systemctl disable --now consul.service || true

# rpm deletes these files with the package, and dpkg keeps them. A hard link has their owner and mode, and follows no symbolic link.
[ "$1" = 0 ] || exit 0
for file in /etc/consul.d/consul.hcl /etc/consul.d/consul.env; do
  [ -e $file ] || [ -L $file ] || continue
  ln -PfT $file $file.rpmsave || { echo "Nothing was removed, because $file cannot be saved." >&2 && exit 1; }
  echo "warning: $file saved as $file.rpmsave" >&2
done
