#!/bin/sh
# For dpkg and rpm, which also call it in an upgrade. The user, the files and the data are kept.
case "$1" in remove | 0) ;; *) exit 0 ;; esac

[ ! -d /run/systemd/system ] || systemctl disable --now consul.service || true
