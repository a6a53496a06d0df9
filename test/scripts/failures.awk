# Reduces the output of go test to the tests that failed or timed out, each with its last messages.
/^=== (RUN|NAME|CONT) / { test = $3; after = 0; next }
/^ *--- FAIL: / {
  print
  for (i = (count[$3] > 6 ? count[$3] - 6 : 0); i < count[$3]; i++) print said[$3, i] # with -v, messages come before
  after = 6 # without it, they follow
  next
}
/^ *--- / { after = 0; next }
/^FAIL\t/ { print; after = 0; next }
/^(panic|fatal error): |^WARNING: DATA RACE/ { print; after = 6; next }
after > 0 { after--; print substr($0, 1, 300); next }
/^    [^ ]/ && test != "" { said[test, count[test]++] = substr($0, 1, 300) }
