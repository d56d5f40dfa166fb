# The watchdog process. Stops the command if holdfast dies or stops reporting lease renewals.
#
# Reads one message per line from watchdog.ts:
#   group|child <pid> <start time>  the command; "group" if it leads a process group
#   left <seconds> <kill at>        act unless another message arrives within <seconds>
#   stop <seconds> <kill at>        the same, but holdfast has already sent SIGTERM
#   done                            exit without acting
#
# The braces make the shell parse the whole file first, since an upgrade may replace it.
{
  # Survive signals that a service manager sends to every process.
  trap '' HUP INT QUIT TERM USR1 USR2
  node=$1 stopper=$2 holdfast=$3 holder=$4 grace=$5 lock=$6 json=$7
  child=0 start_time= is_leader=0 timeout= precision= kill_at= stopping=0
  # `read -t` may take fractions, take whole seconds, or be missing. Bash 4+ needs no probe.
  if [ "${BASH_VERSION%%.*}" -ge 4 ] 2>/dev/null; then precision=fraction
  elif err=$( { read -r -t 0.01 _ </dev/null; } 2>&1 ); [ -z "$err" ]; then precision=fraction
  elif err=$( { read -r -t 1 _ </dev/null; } 2>&1 ); [ -z "$err" ]; then precision=whole
  fi
  while :; do
    if [ -n "$precision" ] && [ -n "$timeout" ]
    then read -r -t "$timeout" message arg1 arg2 || break
    else read -r message arg1 arg2 || break
    fi
    case $message in
      group) child=$arg1 start_time=$arg2 is_leader=1 ;;
      child) child=$arg1 start_time=$arg2 ;;
      left|stop)
        timeout=$arg1 kill_at=$arg2
        [ "$message" = left ] || stopping=1
        # Rounded down, the timeout could expire between two punctual heartbeats.
        [ "$precision" != whole ] || timeout=$((${arg1%%.*} + 1)) ;;
      done) exit 0 ;;
    esac
  done
  "$node" "$stopper" "$holdfast" "$child" "$start_time" "$is_leader" "$holder" "$grace" "$lock" \
    "$stopping" "$kill_at" "$json" && exit
  # The stopper failed, so signal the command or its group directly.
  [ "$child" = 0 ] && exit
  [ "$is_leader" = 1 ] && child=-$child
  kill -s TERM -- "$child"
  sleep 1
  kill -s KILL -- "$child"
  exit
}
