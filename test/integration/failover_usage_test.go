//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// storeAt runs a test with one store that is created at a time in December 2026.
func storeAt(t *testing.T, day, hour, minute int, test func(*failoverSite, *memnet.Network)) {
	tier.Integration(t)
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 12, day, hour, minute, 0, 0, time.UTC)))
		sim := netsim.New(1)
		defer sim.Close()
		network := memnet.New(sim)
		s := newFailoverSite(t, network, "west", 0, false, nil)
		defer s.halt()
		test(s, network)
	})
}

func (s *failoverSite) usage(flags string) (r status.UsageReport) {
	s.Helper()
	testkit.Must(s.T, json.Unmarshal([]byte(s.do("usage --json "+flags)), &r))
	return r
}

// The store is off between the requests of each day, because idle days would take minutes to simulate.
func TestUsageOfAMonthEqualsTheClientsCount(t *testing.T) {
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		random, clients := rand.New(rand.NewPCG(seed.Of(t), 0)), []siteClient{s.other(), s.root}
		want := []status.UsageLine{{Account: "other"}, {Account: "root"}}
		send := func(i int, request, body string, header ...string) {
			l := &want[i]
			l.BytesOut += int64(len(clients[i].do(fmt.Sprintf(request, l.Account), body, header...)))
			if l.BytesIn += int64(len(body)); strings.HasPrefix(request, "GET") || strings.HasPrefix(request, "HEAD") {
				l.Reads++
			} else {
				l.Writes++
			}
		}
		for i, class := range []string{"STANDARD_IA", "STANDARD"} {
			clients[i].do("PUT "+want[i].Account, "")
			send(i, "PUT %s/kept", strings.Repeat("k", 5000), "X-Amz-Storage-Class", class)
			want[i].AddByteDays(class, 31*5000)
			want[i].AverageBytes = 5000
		}
		send(1, "PUT %s?policy", `{"Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::root/x"}]}`)
		time.Sleep(61 * time.Second)
		for time.Now().Month() == time.December {
			for range random.IntN(6) {
				i := random.IntN(2)
				send(i, "PUT %s/a", strings.Repeat("a", 10+random.IntN(50_000)))
				send(i, "GET %s/a", "", "Range", "bytes=3-")
				send(i, "HEAD %s/a", "")
				send(i, "PUT %s/b", "", "X-Amz-Copy-Source", want[i].Account+"/a")
				send(i, "GET %s?list-type=2", "")
				send(i, "DELETE %s/a", "")
				send(i, "POST %s?delete", "<Delete><Object><Key>b</Key></Object></Delete>")
			}
			s.anonymous("root/kept")
			clients[0].rejects("PUT root/a", "denied", "AccessDenied")
			clients[0].do("POST root?delete", "<Delete><Object><Key>kept</Key></Object></Delete>") // 200, with AccessDenied for the key
			clients[0].rejects("GET missing/a", "", "NoSuchBucket")
			s.halt()
			time.Sleep(24 * time.Hour)
			s.start()
		}
		s.restore(s.backUp())
		if got := s.usage("--month 2026-12 --by account"); !reflect.DeepEqual(got.Lines, want) || len(got.Notes) > 0 {
			s.Errorf("got %+v %q, want %+v", got.Lines, got.Notes, want)
		}
		s.Log(s.do("usage --month december", "31 days", "STANDARD_IA", "TOTAL"))
		s.do("usage root --month last --by day --csv", "period,account,", "\n2026-12-31,,,")
		s.fails("usage --month 2026-13", "is not a month")
		s.fails("usage --month 2027-02", "from 2025-12 to 2027-01")
		s.fails("usage --by user", "bucket, account or day")
		s.fails("usage --account nobody", "no account")
	})
}

func TestUsageOfLastMonthSurvivesAFailover(t *testing.T) {
	storeAt(t, 31, 23, 53, func(west *failoverSite, network *memnet.Network) {
		east := newFailoverSite(west.T, network, "east", 0, false, nil)
		defer east.halt()
		west.register(east, east.root)
		east.register(west, west.root)
		west.root.makeBucket("docs")
		west.do("replication mirror east --yes")
		west.root.do("PUT docs/a", "12345")
		west.drain()
		east.root.do("GET docs/a", "")
		time.Sleep(8 * time.Minute)
		before := west.usage("--month last")
		if l := before.Total; l.Writes != 2 || l.Reads != 1 || l.BytesOut != 5 || l.ByteDays != 5 {
			west.Fatalf("got %+v, want the clients' 2 writes and 1 read, and 5 bytes on one day", l)
		}
		west.powerCut()
		east.do("replication failover --force --yes")
		east.root.do("PUT docs/b", "678")
		time.Sleep(6 * time.Minute)
		if after := east.usage("--month last"); !reflect.DeepEqual(after, before) {
			east.Errorf("got %+v, want %+v", after, before)
		}
		if l := east.usage("--month this").Total; l.Writes != 1 || l.ByteDays != 8 {
			east.Errorf("got %+v, want 1 write and 8 bytes", l)
		}
	})
}

func TestUsageOmitsQuotaRejections(t *testing.T) {
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.do("PUT team", "")
		s.do("limits set --bucket team --size 3")
		s.root.do("PUT team/a", "12")
		s.root.rejects("PUT team/b", "1234", quotaExceeded)
		s.halt()
		s.cluster = func(cfg *config.Config) { cfg.Compat = config.CompatMinIO }
		s.start()
		s.root.rejects("PUT team/b", "1234", "XMinioAdminBucketQuotaExceeded")
		time.Sleep(62 * time.Second)
		if l := s.usage("--month this").Total; l.Writes != 1 {
			s.Errorf("got %+v, want 1 write", l)
		}
	})
}

func TestUsageOfOtherAccountsIsHidden(t *testing.T) {
	storeAt(t, 1, 12, 0, func(s *failoverSite, _ *memnet.Network) {
		s.root.makeBucket("reused")
		s.root.do("DELETE reused", "")
		s.root.makeBucket("secret")
		s.other().makeBucket("reused")
		ann, other := s.addUser("ann", "secret"), s.other().link.Site
		time.Sleep(62 * time.Second)
		s.powerCut()
		s.start()
		s.do("usage reused --csv", ",other,reused,0,1,", ",root,reused,0,2,")
		web := &http.Client{Transport: &http.Transport{
			DisableKeepAlives: true, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return s.host.Dial(ctx, addr) },
		}}
		get := func(key, secret, path string) (int, string) {
			r, err := http.NewRequest(http.MethodGet, "http://west:9001/v1/usage/"+path, nil)
			testkit.Must(s.T, err)
			sdktest.SignAdmin(s.T, r, key, secret)
			return sdktest.Send(s.T, web, r)
		}
		for path, want := range map[string]string{
			"csv": ",other,reused,0,1,", "csv?bucket=reused&by=day": "2026-12-01,,,0,1,",
			"report?account=other": "\"total\": {\n    \"reads\": 0,\n    \"writes\": 1,",
			"report?bucket=secret": "may not do this", "report?account=root": "your own account", "csv?account=nobody": "your own account",
		} {
			if _, body := get(other.AccessKey, other.SecretKey, path); !strings.Contains(body, want) || strings.Contains(body, ",root,") {
				s.Errorf("%s: got %s, want %s and nothing of root", path, body, want)
			}
			if code, _ := get(ann.AccessKey, ann.SecretKey, path); code != http.StatusForbidden {
				s.Errorf("%s: a user without the permission gets %d, want 403", path, code)
			}
		}
	})
}
