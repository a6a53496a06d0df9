package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/test/testkit/bubble"
)

// script is a server that gives its responses in turn, and then repeats the last one. A response is "lost", "refused",
// or a status with an optional code and headers in the form NAME=VALUE.
type script struct {
	responses []string
	requests  []*http.Request
}

func (s *script) roundTrip(r *http.Request) (*http.Response, error) {
	words := strings.Fields(s.responses[min(len(s.requests), len(s.responses)-1)])
	s.requests = append(s.requests, r)
	if r.Body != nil {
		if n, err := io.Copy(io.Discard, r.Body); err != nil || n != r.ContentLength {
			return nil, fmt.Errorf("the body has %d of %d bytes: %w", n, r.ContentLength, err)
		}
	}
	switch words[0] {
	case "lost":
		return nil, io.ErrUnexpectedEOF
	case "refused":
		return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
	}
	status, _ := strconv.Atoi(words[0])
	resp := &http.Response{StatusCode: status, Header: http.Header{}, Body: http.NoBody}
	for _, word := range words[1:] {
		if name, value, isHeader := strings.Cut(word, "="); isHeader {
			resp.Header.Set(name, value)
		} else {
			resp.Body = io.NopCloser(strings.NewReader("<Error><Code>" + word + "</Code></Error>"))
		}
	}
	return resp, nil
}

func scripted(host string, responses ...string) (*Client, *script) {
	s := &script{responses: responses}
	keys := sigv4.Keys{AccessKey: "key", SecretKey: "secret"}
	return New(&url.URL{Scheme: "https", Host: host}, "us-east-1", keys, s.roundTrip, time.Now), s
}

func write(data string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, data)
		return err
	}
}

func TestRequestIsRepeatedOnlyIfThatIsHarmless(t *testing.T) {
	get, put := Request{Method: "GET"}, Request{Method: "PUT", Key: "k", Body: []byte("data")}
	idempotent := Request{Method: "PUT", Key: "k", Body: []byte("data"), Idempotent: true}
	stream := Request{Method: "PUT", Key: "k", Stream: write("data"), Size: 4, Idempotent: true}
	hashed := Request{Method: "PUT", Key: "k", Stream: write("data"), Size: 4, SHA256: make([]byte, 32)}
	broken := Request{Method: "PUT", Stream: func(io.Writer) error { return io.EOF }, Size: 4, SHA256: make([]byte, 32), Idempotent: true}
	complete := Request{Method: "POST", Key: "k", Query: "uploadId=1", Idempotent: true}
	for i, c := range []struct {
		request   Request
		responses string
		attempts  int
		succeeds  bool
	}{
		{get, "500,502,503,429,lost,200", 6, true},
		{get, "lost", connectionsMax, false},
		{get, "404", 1, false},
		{get, "403 AccessDenied", 1, false},
		{get, "501", 1, false},
		{get, "507", 1, false},
		{put, "503 SlowDown,429,403 RequestRateLimitExceeded,400 RequestTimeout,refused,200", 6, true},
		{put, "500,200", 1, false},
		{put, "503,200", 1, false},
		{put, "lost,200", 1, false},
		{idempotent, "500,503,lost,200", 4, true},
		{stream, "429,200", 1, false},
		{stream, "400 X-Amz-Bucket-Region=auto,200", 1, false},
		{hashed, "429,200", 2, true},
		{broken, "200", 1, false},
		{complete, "200 InternalError,200", 2, true},
		{complete, "200 PreconditionFailed,200", 1, false},
	} {
		bubble.Test(t, func(t *testing.T) {
			client, server := scripted("host", strings.Split(c.responses, ",")...)
			_, _, err := client.Do(t.Context(), &c.request, 100)
			if got := len(server.requests); got != c.attempts || (err == nil) != c.succeeds {
				t.Errorf("case %d, %s: got %d attempts and %v, want %d and success %t", i, c.responses, got, err, c.attempts, c.succeeds)
			}
		})
	}
}

func TestConflictSaysWhetherItMayBeWithAnEarlierAttempt(t *testing.T) {
	for first, want := range map[string]bool{"412": false, "429": false, "refused": false, "500": true, "503 SlowDown": true, "lost": true} {
		bubble.Test(t, func(t *testing.T) {
			client, _ := scripted("host", first, "412")
			_, _, err := client.Do(t.Context(), &Request{Method: "PUT", Key: "k", Idempotent: true}, 0)
			if !HasStatus(err, http.StatusPreconditionFailed) || AsError(err).Repeated != want {
				t.Errorf("after %s: got %#v, want 412 with Repeated %t", first, err, want)
			}
		})
	}
}

func TestPauseIsAsLongAsTheServerNeeds(t *testing.T) {
	for first, want := range map[string]time.Duration{"429": time.Second, "503 SlowDown Retry-After=3": 3 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			client, _ := scripted("host", first, "200")
			client.Patience = LongPatience
			began := time.Now()
			_, _, err := client.Do(t.Context(), &Request{Method: "PUT", Key: "k"}, 0)
			if got := time.Since(began); err != nil || got < want || got > 2*want {
				t.Errorf("after %s: got %v after %s, want success after about %s", first, err, got, want)
			}
		})
	}
	dated := Error{Header: http.Header{"Date": {"Tue, 01 Jan 2030 00:00:00 GMT"}, "Retry-After": {"Tue, 01 Jan 2030 00:00:07 GMT"}}}
	if got := dated.retryAfter(); got != 7*time.Second {
		t.Errorf("got %s for a date in Retry-After, want 7s", got)
	}
}

func TestLongRetryAfterNeverPreventsARepetition(t *testing.T) {
	for _, c := range []struct{ patience, timeout time.Duration }{
		{ShortPatience, time.Hour}, {LongPatience, time.Hour}, {LongPatience, 10 * time.Second},
	} {
		bubble.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			client, _ := scripted("host", "503 SlowDownRead Retry-After=60", "200")
			began := time.Now()
			_, _, err := client.WithPatience(c.patience).Do(ctx, &Request{Method: "GET"}, 0)
			if limit := min(c.patience, c.timeout) / 4; err != nil || time.Since(began) > limit {
				t.Errorf("%+v: got %v after %s, want success within %s", c, err, time.Since(began), limit)
			}
		})
	}
}

func TestOnlyTheRequestThatKeepsFailingLosesItsRepetitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const damaged = "503 SlowDownRead Retry-After=60"
		client, server := scripted("host")
		attempts := func(r Request, responses ...string) int {
			server.responses, server.requests = responses, nil
			_, _, _ = client.Do(t.Context(), &r, 0)
			return len(server.requests)
		}
		bad := Request{Method: "GET", Bucket: "b", Key: "bad"}
		began := time.Now()
		if got := attempts(bad, damaged); got < 5 || got > 10 || time.Since(began) > ShortPatience {
			t.Errorf("got %d attempts in %s, want 5 to 10 within the patience", got, time.Since(began))
		}
		for _, other := range []Request{
			{Method: "GET", Bucket: "b", Key: "good"}, {Method: "GET", Bucket: "other", Key: "bad"}, {Method: "HEAD", Bucket: "b", Key: "bad"},
			{Method: "GET", Bucket: "b", Key: "bad", Query: "versionId=1"},
		} {
			if got := attempts(other, "500", "200"); got != 2 {
				t.Errorf("%+v: got %d attempts, want 2", other, got)
			}
			if got := attempts(bad, damaged); got != 1 {
				t.Errorf("got %d attempts of the failing request after %+v, want 1", got, other)
			}
		}
		if first, second := attempts(bad, "200"), attempts(bad, "500", "200"); first != 1 || second != 2 {
			t.Errorf("got %d and %d attempts after the repair, want 1 and 2", first, second)
		}
	})
}

func TestDeadlineDoesNotHideTheResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		client, _ := scripted("host", "429 Retry-After=2")
		if _, _, err := client.Do(ctx, &Request{Method: "GET"}, 0); !HasStatus(err, http.StatusTooManyRequests) || ctx.Err() != nil {
			t.Errorf("got %v, want the response before the deadline", err)
		}
	})
}

func TestBucketIsFollowedToItsRegionOnlyWithinItsProvider(t *testing.T) {
	const region = " X-Amz-Bucket-Region="
	for _, c := range []struct{ host, response, wantHost, wantRegion string }{ // no wantHost: it is not followed
		{"s3.amazonaws.com", "301" + region + "eu-central-1", "s3.eu-central-1.amazonaws.com", "eu-central-1"},
		{"s3.amazonaws.com", "400" + region + "eu-central-1", "s3.eu-central-1.amazonaws.com", "eu-central-1"},
		{"s3-us-west-2.amazonaws.com:443", "301" + region + "us-east-1", "s3.us-east-1.amazonaws.com:443", "us-east-1"},
		{"s3.dualstack.us-east-1.amazonaws.com", "301" + region + "eu-west-1", "s3.dualstack.eu-west-1.amazonaws.com", "eu-west-1"},
		{"s3.wasabisys.com", "307" + region + "eu-central-2", "s3.eu-central-2.wasabisys.com", "eu-central-2"},
		{"minio:9000", "400" + region + "home", "minio:9000", "home"},
		{"minio:9000", "301 Location=https://elsewhere.example" + region + "eu-central-1", "", ""},
		{"s3.amazonaws.com.example", "301" + region + "eu-central-1", "", ""},
		{"s3-accelerate.amazonaws.com", "301" + region + "eu-central-1", "", ""},
		{"s3.amazonaws.com", "301" + region + "elsewhere.example/", "", ""},
		{"s3.amazonaws.com", "400" + region + "us-east-1", "", ""},
		{"s3.amazonaws.com", "403" + region + "eu-central-1", "", ""},
	} {
		client, server := scripted(c.host, c.response, "200")
		_, _, err := client.Do(t.Context(), &Request{Method: "PUT", Bucket: "moved", Key: "k"}, 0)
		if followed := c.wantHost != ""; (err == nil) != followed {
			t.Errorf("%+v: got %v, want it to be followed: %t", c, err, followed)
		}
		wants := map[string]place{"moved": {cmp.Or(c.wantHost, c.host), cmp.Or(c.wantRegion, "us-east-1")}, "other": {c.host, "us-east-1"}}
		for bucket, want := range wants {
			_, _, _ = client.Do(t.Context(), &Request{Method: "GET", Bucket: bucket}, 0)
			last := server.requests[len(server.requests)-1]
			if got := (place{last.URL.Host, strings.Split(last.Header.Get("Authorization"), "/")[2]}); got != want {
				t.Errorf("%+v: the next request for bucket %s goes to %v, want %v", c, bucket, got, want)
			}
		}
	}
}

func TestOnlyRequestsThatMayNeedItGetAnMD5(t *testing.T) {
	const ofData, ofNothing = "jXd/OF09/siBXSD3SWAm3A==", "1B2M2Y8AsgTpgAmY7PhCfg=="
	data := []byte("data")
	for i, c := range []struct {
		request Request
		want    string
	}{
		{Request{Method: "PUT", Key: "k", Body: data}, ofData},
		{Request{Method: "PUT", Key: "k"}, ofNothing},
		{Request{Method: "PUT", Query: "tagging=", Body: data}, ofData},
		{Request{Method: "POST", Query: "delete=", Body: data}, ofData},
		{Request{Method: "PUT", Key: "k", Stream: write("data"), Size: 4, MD5: []byte("abc")}, "YWJj"},
		{Request{Method: "PUT", Key: "k", Stream: write("data"), Size: 4}, ""},
		{Request{Method: "PUT", Key: "k", Body: data, Header: http.Header{"X-Amz-Checksum-Crc32": {"x"}}}, ""},
		{Request{Method: "PUT", Key: "k", Header: http.Header{"X-Amz-Copy-Source": {"b/k"}}}, ""},
		{Request{Method: "POST", Query: "replica=put", Body: data}, ""},
	} {
		client, server := scripted("host", "200")
		_, _, err := client.Do(t.Context(), &c.request, 0)
		if got := server.requests[0].Header.Get("Content-Md5"); err != nil || got != c.want {
			t.Errorf("case %d: got %q and %v, want %q", i, got, err, c.want)
		}
	}
}

func TestListingOfObjectsIsNotTakenForOneOfVersions(t *testing.T) {
	doc := ListResult{}
	doc.XMLName.Local = "ListBucketResult"
	if _, err := doc.Page(ListQuery{Versions: true}); !errors.Is(err, ErrNoVersions) {
		t.Errorf("got %v, want %v", err, ErrNoVersions)
	}
}
