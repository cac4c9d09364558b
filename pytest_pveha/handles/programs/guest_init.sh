#!/bin/busybox sh
# Process 1 of a test guest. Its disk, if it has one, is /var. If that can't be mounted, the kernel panics and boots again.
# shellcheck shell=dash
export PATH=/bin
busybox mkdir -p /dev /proc /sys /tmp /var/tmp
busybox mount -t proc proc /proc
/bin/busybox --install -s /bin
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
IFS=, read -r name address gateway port < /settings
hostname "$name"

# a driver for other hardware may refuse to load
for module in /modules/*; do insmod "$module" 2>/dev/null; done
rm -rf /modules

tries=0
until [ -e /without-disk ] || mount -t ext4 -o noatime,errors=remount-ro /dev/[sv]da1 /var 2>/dev/null; do
  tries=$((tries + 1))
  [ "$tries" -lt 600 ] || { echo "$name: the disk can't be mounted"; exit 1; }
  sleep 0.1
done

ip link set lo up
if [ -n "$address" ]; then
  # the switches must learn at once on which node the guest is now
  echo 1 > /proc/sys/net/ipv4/conf/eth0/arp_notify
  ip address add "$address" dev eth0
  ip link set eth0 up
  [ -z "$gateway" ] || ip route add default via "$gateway"
  perl /agent listen "$address" "$port" &
fi

leave() {
  kill -KILL -1
  perl /agent thaw
  sync
  umount -r /var
  "$1" -f
}
# the signals of busybox's halt, poweroff and reboot
trap 'leave poweroff' USR1 USR2
trap 'leave reboot' TERM

for input in /sys/class/input/event*; do
  grep -qs 'Power Button' "$input/device/name" || continue
  dd if="/dev/input/${input##*/}" of=/dev/null bs=24 count=1 2>/dev/null && poweroff &
done

echo "$name is a test guest of pytest-pveha. It has no login."
while :; do
  perl /agent serve &
  wait $!
  sleep 0.2
done
