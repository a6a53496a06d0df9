//go:build integration

package integration

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/routing"
	"cairn/server/config"
	"cairn/test/testkit/routes"
)

// TestFederatedUsersHaveTheShareOfTheirUser: a user can choose any number of names for its federated users. Their
// stalled requests must leave room for a colleague.
func TestFederatedUsersHaveTheShareOfTheirUser(t *testing.T) {
	for _, route := range []routing.Route{
		{API: routing.S3, Pattern: "PUT /{bucket}/{key}"},
		{API: routing.Admin, Pattern: "GET /v1/usage"},
	} {
		withRouteServer(t, func(s *routeServer) {
			const everything = `{"Effect":"Allow","Action":"*","Resource":"*"}`
			greedy, colleague := s.User("greedy", everything), s.User("colleague", everything)
			var callers []routes.Caller
			for i := range 100 {
				text := s.Must(routing.Route{Pattern: "POST /", Service: "sts"}, greedy,
					fmt.Sprintf(`Version=2011-06-15&Action=GetFederationToken&Name=name%d&Policy={"Version":"2012-10-17","Statement":%s}`, i, everything))
				callers = append(callers, routes.Caller{Keys: sigv4.Keys{AccessKey: routes.Element(text, "AccessKeyId"),
					SecretKey: routes.Element(text, "SecretAccessKey"), Token: routes.Element(text, "SessionToken")}})
			}
			stalled, end := io.Pipe()
			defer end.Close()
			var refused atomic.Bool
			for _, caller := range callers {
				r := s.Request(route, caller, routes.NewBody("{}"))
				r.Header.Set("X-Amz-Security-Token", caller.Keys.Token)
				r.Body = io.NopCloser(stalled)
				go func() {
					if status, _ := s.Do(r); status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
						refused.Store(true)
					}
				}()
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(10 * time.Second) // the server waits for the rest of a rejected body
			if !refused.Load() {
				s.Errorf("%s: no request was refused, want them to use up their share", routes.Name(route))
			}
			s.Must(route, colleague, "")
		}, func(c *config.Config) { c.MaxRequests = 10 })
	}
}
