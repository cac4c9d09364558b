#!/bin/sh
# Process 1 of a test container. LXC asks it to halt with SIGPWR, or with SIGRTMIN+3 (lxc.container.conf(5)).
# shellcheck shell=dash
trap 'exit 0' PWR TERM 37
while :; do
  /bin/sleep 3600 &
  wait $!
done
