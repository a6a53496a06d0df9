//go:build integration

package integration

import (
	"bufio"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/server"
	"cairn/test/testkit/routes"
)

// announce sends the headers of a request with a body of this length, and nothing else.
func (s *routeServer) announce(route routing.Route, as routes.Caller, length int64) net.Conn {
	r := s.Request(route, as, routes.NewBody("?"))
	c, err := s.host.Dial(s.Context(), r.URL.Host)
	if err != nil {
		s.Fatal(err)
	}
	fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", r.Method, r.URL.RequestURI(), r.Host, length)
	r.Header.Write(c)
	io.WriteString(c, "\r\n")
	synctest.Wait()
	return c
}

// response returns what the server sends without waiting for a body.
func response(c net.Conn) (status int, text string) {
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(10 * time.Second))
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0, err.Error()
	}
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b)
}

func (s *routeServer) wantLimit(r routing.Route, limit int64, status int, text string) {
	s.Helper()
	if status != http.StatusBadRequest && status != http.StatusRequestEntityTooLarge || !strings.Contains(text, strconv.FormatInt(limit, 10)) {
		s.Errorf("%s: got %d %.300q, want an error that names the limit %d", routes.Name(r), status, text, limit)
	}
}

func TestEveryRouteRejectsTooManyBytes(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		defer s.unchanged()()
		pending := map[net.Conn]routing.Route{}
		for _, r := range server.Routes() {
			if r.Body.BytesMax > 0 && r.Audit != "PostObject" { // the limit of a form is for its file
				pending[s.announce(r, s.Root, r.Body.BytesMax+1)] = r
			}
		}
		for c, r := range pending {
			status, text := response(c)
			s.wantLimit(r, r.Body.BytesMax, status, text)
		}
	})
}

func TestEveryRouteCountsItemsBeforeDecoding(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		defer s.unchanged()()
		try := func(r routing.Route, doc string, limit int64) {
			status, text := s.Do(s.Request(r, s.Root, routes.NewBody(doc)))
			s.wantLimit(r, limit, status, text)
		}
		for _, r := range server.Routes() {
			if r.Body.Format == routing.Protobuf {
				try(r, routes.Nested(r, 600_000), routing.DecodedBytesMax)
			}
			if r.Pattern == "POST /api/zip" {
				try(r, routes.Expanding(r, math.MaxInt64), 1000)
			} else if r.Body.ItemsMax > 0 && (r.Body.Format != routing.Protobuf || routes.FirstList(r.Body.Messages[0]) != nil) {
				try(r, routes.Expanding(r, r.Body.ItemsMax+1), r.Body.ItemsMax)
			}
		}
	})
}

func TestLargeDocumentsAreAuthorizedFirst(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		nobody := s.User("nobody", "")
		for _, r := range server.Routes() {
			status, text := http.StatusForbidden, ""
			switch {
			case r.API == routing.Sites && r.Resource == routing.Bucket:
				status, text = s.Do(s.Request(r, nobody, routes.NewBody(routes.Nested(r, 50_000))))
			case r.API == routing.Admin && r.Access == routing.ByPolicy, r.API == routing.S3 && strings.HasPrefix(r.Pattern, "PUT /{bucket}?"):
				status, text = response(s.announce(r, nobody, 1<<20))
			}
			if status != http.StatusForbidden {
				s.Errorf("%s: got %d %.300q, want 403", routes.Name(r), status, text)
			}
		}
	})
}

func TestEveryRouteDisconnectsClientsThatStall(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		var all sync.WaitGroup
		for _, r := range append(server.Routes(), routing.Route{API: routing.Admin, Pattern: "POST /unknown"}) {
			for _, as := range []routes.Caller{{}, s.Root} {
				if as == s.Root && r.Body.Format == routing.None {
					continue // it would be carried out
				}
				c := s.announce(r, as, 1)
				all.Go(func() {
					defer c.Close()
					c.SetReadDeadline(time.Now().Add(routing.IdleTimeout + 15*time.Second))
					if _, err := io.Copy(io.Discard, c); err != nil {
						s.Errorf("%s as %q: got %v, want the server to close the connection", routes.Name(r), as.Keys.AccessKey, err)
					}
				})
			}
		}
		s.Must(routing.Route{Pattern: "GET /{bucket}/{key}"}, s.Root, "")
		all.Wait()
	})
}

func TestSearchesLeavePlacesForOthers(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		search := routing.Route{API: routing.Console, Pattern: "GET /api/search?text=a&bucket=" + routes.Bucket}
		for _, greedy := range []routes.Caller{s.SignIn("OTHERKEY", "other-secret-key"), s.User("ann", "")} {
			var stalled []net.Conn
			for range 20 {
				stalled = append(stalled, s.announce(search, greedy, 1))
			}
			if status, text := s.Do(s.Request(search, greedy, routes.NewBody(""))); status != http.StatusTooManyRequests {
				s.Errorf("got %d %s, want 429 for a user with many searches", status, text)
			}
			s.Must(routing.Route{API: routing.Console, Pattern: "POST /api/empty"}, s.Root,
				`{"bucket":"`+routes.Bucket+`","prefix":"a","what":"restore","one_file":true}`)
			for _, c := range stalled {
				c.Close()
			}
			synctest.Wait()
		}
	})
}

func TestEveryAddressLimitsHeaders(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		for _, api := range []routing.API{routing.S3, routing.Admin, routing.Console, routing.Website} {
			r := routing.Route{API: api, Pattern: "GET /", Header: map[string]string{"Long": strings.Repeat("a", 70<<10)}}
			if status, text := response(s.announce(r, routes.Caller{}, 0)); status != http.StatusRequestHeaderFieldsTooLarge {
				s.Errorf("%s: got %d %.100q, want 431", api, status, text)
			}
		}
	})
}

func TestSimulationsDoNotRepeatLongNames(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		r := routing.Route{Pattern: "POST /?Version=2010-05-08&Action=SimulatePrincipalPolicy", Service: "iam"}
		form := "PolicySourceArn=arn:aws:iam::" + s.Account + ":user/boss&ActionNames.member.1=s3:GetObject&ResourceArns.member.1="
		status, text := s.Do(s.Request(r, s.Root, routes.NewBody(form+strings.Repeat("a", 2049))))
		s.wantLimit(r, 2048, status, text)
	})
}

func TestErrorsDoNotRepeatLongValues(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		for _, r := range server.Routes() {
			if r.Body.Format != routing.XML {
				continue
			}
			r.Body.BytesMax = 256 << 10
			if status, text := s.Do(s.Request(r, s.Root, routes.NewBody(routes.Largest(r)))); status != http.StatusOK && len(text) > 256<<10 {
				s.Errorf("%s: got an error of %d bytes, want less than the request", routes.Name(r), len(text))
			}
		}
	})
}

func TestMemoryGrowsLinearlyWithItems(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		allocated := func(r routing.Route, items int64) uint64 {
			request := s.Request(r, s.Root, routes.NewBody(routes.Expanding(r, items)))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			s.Do(request)
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		for _, r := range server.Routes() {
			if r.Body.ItemsMax == 0 || r.API == routing.Admin || r.API == routing.Console { // many ignore their body, and would act
				continue
			}
			n := min(r.Body.ItemsMax/11, 2000)
			if usual, tenfold := allocated(r, n), allocated(r, 10*n); tenfold > 15*usual+2<<20 { // buffers grow in steps
				s.Errorf("%s: got %d bytes for %d items and %d for ten times as many, want about ten times the memory", routes.Name(r), usual, n,
					tenfold)
			}
		}
	})
}
