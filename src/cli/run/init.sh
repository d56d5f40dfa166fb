# Runs as PID 1 of a container, with holdfast as its child. Forwards signals, exits with holdfast's
# status, and reaps orphans, as any shell does during `wait`.
{
  child= pending= interrupted=
  for signal in HUP INT QUIT TERM USR1 USR2; do
    trap "interrupted=1; if [ -n \"\$child\" ]; then kill -s $signal \"\$child\"; else pending=$signal; fi" $signal
  done
  # A background job reads from /dev/null unless its stdin is redirected.
  exec 9<&0
  HOLDFAST_INIT=1 "$@" <&9 9<&- &
  child=$!
  exec 9<&-
  [ -z "$pending" ] || kill -s "$pending" "$child"
  while :; do
    interrupted=
    wait "$child"
    code=$?
    # `wait` also returns when a trapped signal arrives.
    [ -n "$interrupted" ] || exit "$code"
  done
}
