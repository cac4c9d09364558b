# pveha-ledger 1
PATH=/usr/sbin:/usr/bin:/sbin:/bin:$PATH
verb=$1 folder=$2 tag=$3
dir=$folder/$tag
here() {
  said=$(cat /proc/1/stat); said=${said##*) }; set -- $said
  inc=$(cat /proc/sys/kernel/random/boot_id):${20}
}
now() { read -r up rest < /proc/uptime; }
size() { if [ -e "$dir/ledger" ]; then wc -c < "$dir/ledger"; else echo 0; fi; }
lease() { now; echo $((${up%.*} + $1)) > "$dir/lease.new" && mv "$dir/lease.new" "$dir/lease"; }
writing() {
  [ -e "$dir/writer" ] && read -r pid of < "$dir/writer" && [ "$of" = "$inc" ] && kill -0 "$pid" 2>/dev/null
}
clean() { LC_ALL=C tr -c '\012\040-\176' '?'; }
told() { now; echo "$inc $up $(($(size)))" "$@"; }
here
case $verb in
start)
  for old in "$folder"/pveha-ledger-*; do
    [ -d "$old" ] && [ "$old" != "$dir" ] || continue
    read -r pid of < "$old/writer"; [ "$of" = "$inc" ] && kill -0 "$pid" 2>/dev/null || rm -rf "$old"
  done 2>/dev/null
  mkdir -p "$dir" && chmod 700 "$dir" && lease "$4" || exit 4
  if ! writing; then
    cat > "$dir/write" <<'END'
# pveha-ledger writer
dir=$1 inc=$2 pause=$3
log=$dir/ledger ack=- n=0 prev=0
line='^[0-9]+ [0-9a-f-]+:[0-9]+ [0-9.]+ [0-9]+ [0-9.-]+ [0-9a-f]{64}$'
last=$(LC_ALL=C tr -c '\012\040-\176' '?' < "$log" 2>/dev/null | grep -E "$line" | tail -n 1)
[ -z "$last" ] || { n=${last%% *} prev=${last##* }; }
sleep "$pause" 2>/dev/null || pause=1
begin='\n'
while read -r until < "$dir/lease"; do
  read -r up rest < /proc/uptime
  [ "${up%.*}" -lt "$until" ] || { rm -rf "$dir"; exit 0; }
  line="$((n + 1)) $inc $up $(date +%s) $ack"
  hash=$(printf '%s %s' "$prev" "$line" | sha256sum); hash=${hash%% *}
  ack=-
  if printf "$begin%s %s\n" "$line" "$hash" >> "$log"; then
    n=$((n + 1)) prev=$hash begin=
    if sync "$log"; then read -r up rest < /proc/uptime; ack=$up; fi
  else begin='\n'; fi
  sleep "$pause"
done
END
    set -- "$dir" "$inc" "$5"
    # the agent of a test guest names ledger.pl
    if [ -n "$PVEHA_WRITER" ]; then set -- perl "$PVEHA_WRITER" "$@"; else set -- sh "$dir/write" "$@"; fi
    if command -v setsid >/dev/null; then setsid "$@" </dev/null >/dev/null 2>&1 &
    else nohup "$@" </dev/null >/dev/null 2>&1 & fi
    echo "$! $inc" > "$dir/writer"
  fi
  told "$(stat -f -c %T "$dir" 2>/dev/null || echo unknown)"
  ;;
tail)
  told "$(writing && echo writing || echo idle)"
  [ -d "$dir" ] || exit 0
  # what is written where writes hang hangs too, and must not keep us from reading: seldom, and beside us
  read -r until < "$dir/lease" && [ $((until - ${up%.*})) -gt $(($6 / 2)) ] ||
    lease "$6" >/dev/null 2>&1 </dev/null &
  [ ! -e "$dir/ledger" ] || tail -c "+$(($4 + 1))" "$dir/ledger" | head -c "$5" | clean
  ;;
digest)
  told "$(head -c "$4" "$dir/ledger" 2>/dev/null | clean | sha256sum | cut -c 1-64)"
  ;;
stop)
  for dir in "$folder"/${tag%all}*; do
    [ -d "$dir" ] || continue
    case $tag in *all) ;; *) [ "$dir" = "$folder/$tag" ] || continue;; esac
    writing && kill "$pid"
    rm -rf "$dir"
    [ ! -e "$dir" ] || exit 5
  done
  sync "$folder"
  told gone
  ;;
*) exit 2 ;;
esac
