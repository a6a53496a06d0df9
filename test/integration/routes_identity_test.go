//go:build integration

package integration

import (
	"net/http"
	"regexp"
	"testing"

	"cairn/server"
	"cairn/test/testkit"
	"cairn/test/testkit/routes"
)

func TestIdentityHasItsRowsAndRevealsNoNames(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		const header = "X-Cairn-Identity"
		rows, want := 0, regexp.MustCompile(`^directory=\w*&process=\w*&region=(us-east-1)?&store=\w*$`)
		for _, r := range server.Routes() {
			if r.Header[header] == "" {
				continue
			}
			rows++
			resp, err := s.Client.Do(s.Request(r, routes.Caller{}, routes.NewBody("")))
			testkit.Must(s.T, err)
			resp.Body.Close()
			if got := resp.Header.Get(header); resp.StatusCode != http.StatusOK || !want.MatchString(got) {
				s.Errorf("%s: got %d %q, want %s", routes.Name(r), resp.StatusCode, got, want)
			}
		}
		if rows != 2 {
			s.Errorf("got %d rows, want one for the S3 address and one for the admin address", rows)
		}
	})
}
