package server

import (
	"fmt"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/server/console"
)

func TestOutageSessionEndsWithItsRootKeyAndItsTime(t *testing.T) {
	var o outageSessions
	by, ticket := credentials.ByKey("root", "secret"), console.Ticket{Token: "first", Until: 100}
	o.add(outageSession{ticket: ticket, by: by})
	want := func(when string, want bool, ticket console.Ticket, by string, second int64) {
		t.Helper()
		if _, ok := o.find(ticket, by, time.Unix(second, 0)); ok != want {
			t.Errorf("%s: the session is valid: %v, want %v", when, ok, want)
		}
	}
	want("at first", true, ticket, by, 99)
	want("with another token", false, console.Ticket{Token: "other", Until: 100}, by, 99)
	want("with a later end in the cookie", false, console.Ticket{Token: "first", Until: 200}, by, 100)
	want("after the secret was replaced", false, ticket, credentials.ByKey("root", "new"), 99)
	for i := range outageSessionsMax {
		o.add(outageSession{ticket: console.Ticket{Token: fmt.Sprint(i), Until: 100}, by: by})
	}
	want("after too many sign-ins", false, ticket, by, 99)
}
