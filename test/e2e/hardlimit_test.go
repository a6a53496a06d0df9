//go:build e2e

package e2e

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/server"
	table "cairn/test/testkit/routes"
	"cairn/test/testkit/tier"
)

func TestHardMemoryLimitSurvivesSiteCallsAndArchives(t *testing.T) {
	floodRoutes(t, func(r routing.Route) bool {
		return r.Pattern == "POST /api/zip" || strings.HasSuffix(r.Pattern, "replica=put")
	})
}

func TestHardMemoryLimitSurvivesEveryRoute(t *testing.T) {
	tier.Release(t)
	floodRoutes(t, func(r routing.Route) bool { return r.Pattern != "DELETE /api/session" }) // which would end the sender's session
}

// limitedServer is a server with a hard limit of 1 GiB, and two users of one account.
type limitedServer struct {
	*table.Target
	other             table.Target // with its own connections
	sender, colleague table.Caller
	peakMiB           func() int64
}

func startLimited(t *testing.T) *limitedServer {
	t.Setenv("GOMAXPROCS", "2") // the stacks of threads count for the limit
	console := freePorts(t, 1)[0]
	p := prepare(t, "--memory-limit", "512MiB", "--compat", "minio", "--console-listen", console)
	p.enter = []string{"prlimit", "--data=1073741824"}
	p.start()
	s := &table.Target{T: t, Client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32}, Timeout: 2 * time.Minute}, S3: p.host, Admin: p.admin, Console: console}
	t.Cleanup(s.Client.CloseIdleConnections)
	s.Prepare(p.access, p.secret)
	const everything = `{"Effect":"Allow","Action":["*","s3:Replicate*"],"Resource":"*"}`
	sender, colleague := s.User("sender", everything), s.User("colleague", everything)
	other := *s
	other.Client = &http.Client{Timeout: 2 * time.Minute}
	return &limitedServer{s, other, sender, colleague, func() int64 { return int64(p.proc("VmHWM") >> 20) }}
}

// flood sends 32 requests at a time, and returns their responses. Meanwhile, the colleague must be served without an
// error.
func (s *limitedServer) flood(request func() *http.Request) (responses [32]string) {
	var all sync.WaitGroup
	for i := range responses {
		all.Go(func() {
			status, text := s.Do(request())
			responses[i] = fmt.Sprintf("%d %.500s", status, text)
		})
	}
	done := make(chan struct{})
	go func() { all.Wait(); close(done) }()
	for flooding := true; flooding; {
		select {
		case <-done:
			flooding = false
		case <-time.After(20 * time.Millisecond):
		}
		s.other.Must(routing.Route{Pattern: "GET /{bucket}/{key}"}, s.colleague, "")
		s.other.Must(routing.Route{Pattern: "PUT /{bucket}/{key}?tagging"}, s.colleague, "<Tagging><TagSet/></Tagging>")
		s.other.Must(routing.Route{Pattern: "POST /", Service: "sts"}, s.colleague, "Version=2011-06-15&Action=GetCallerIdentity")
		s.other.Must(routing.Route{API: routing.Console, Pattern: "POST /api/allowed"}, s.colleague, "[]")
	}
	return responses
}

// floodRoutes sends the largest and the most expanding documents of routes.
func floodRoutes(t *testing.T, selected func(routing.Route) bool) {
	s := startLimited(t)
	for _, r := range server.Routes() {
		if !table.IsDocument(r) || !selected(r) {
			continue
		}
		docs := []string{table.Largest(r), table.Expanding(r, math.MaxInt64), table.Expanding(r, max(r.Body.ItemsMax-10, 0))}
		if r.Body.Format == routing.Protobuf {
			docs = append(docs, table.Nested(r, math.MaxInt64), table.Nested(r, 450_000))
		}
		if strings.Contains(r.Pattern, "/pprof/") {
			r = table.With(r, "seconds=1")
		}
		for _, doc := range docs {
			body := table.NewBody(doc)
			s.flood(func() *http.Request { return s.Request(r, s.sender, body) })
		}
		t.Logf("%s: peak of %d MiB so far", table.Name(r), s.peakMiB())
	}
}
