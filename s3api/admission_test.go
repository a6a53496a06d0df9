package s3api

import (
	"fmt"
	"io"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/routing"
	"cairn/test/testkit/bubble"
)

// formHead returns the head of a form without a signature.
func formHead(length int) string {
	return fmt.Sprintf("POST /bucket HTTP/1.1\r\nHost: s3.test\r\nContent-Type: multipart/form-data; boundary=%s\r\nContent-Length: %d\r\n\r\n", testBoundary, length)
}

// TestSlowClientsHoldNoPlace checks that slow clients of every kind use no place in which others could work. In earlier
// versions, each request that waited for its client used one of RequestsMax.
func TestSlowClientsHoldNoPlace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const places = 8
		h := newBubble(t, func(c *Config) { c.RequestsMax = places })
		h.bucket("bucket")
		h.fake.PutObject(t.Context(), alice(), putInput("bucket", "large", strings.Repeat("x", 1<<20)))
		for i := range 1000 {
			h.fake.PutObject(t.Context(), alice(), putInput("bucket", fmt.Sprint("listed/", i), ""))
		}
		for name, head := range map[string]string{
			"form":    formHead(30000) + "--" + testBoundary,
			"body":    h.head("PUT", "/bucket/key", 100) + "some",
			"xml":     h.head("POST", "/bucket?delete", xmlBodyMax, "Content-Md5", "XUFAKrxLKna5cZ2REBfFkg==") + "<Delete>",
			"object":  h.head("GET", "/bucket/large", 0),
			"listing": h.head("GET", "/bucket?list-type=2", 0),
		} {
			var slow []rawConn
			for range 3 * places {
				c := h.dial()
				io.WriteString(c, head)
				slow = append(slow, c)
				synctest.Wait()
			}
			if n := h.handler.admission.running(); n != 3*places {
				t.Errorf("%s: %d requests wait, want %d", name, n, 3*places)
			}
			c := h.dial()
			io.WriteString(c, h.head("HEAD", "/bucket/large", 0))
			h.want(c.read(t, "HEAD"), 200, "")
			for _, c := range slow {
				c.Close()
			}
			synctest.Wait()
			if n := h.handler.admission.running(); n != 0 {
				t.Errorf("%s: %d places are still taken", name, n)
			}
		}
		if left := h.handler.admission.byParty; len(left) != 0 {
			t.Errorf("parties still have the counts %x, want none", left)
		}
		time.Sleep(time.Second) // net/http waits a little after a rejected request
	})
}

// TestShares checks that clients that use much leave something for others, and that a single client gets nearly
// everything.
func TestShares(t *testing.T) {
	c := newAdmission(512, 9*512)
	fill := func(party partyID, share int64) (n int) {
		for ; ; n++ {
			var s ticket
			if s.acquire(c); !s.join(party, share) {
				s.release()
				return n
			}
		}
	}
	a, b, other := fill(0, accountShare), fill(1, accountShare), fill(2, accountShare)
	if a < 512*8/9 || b < 40 || other < 4 {
		t.Errorf("one account alone got %d of 512 places, the next %d, the third %d", a, b, other)
	}
	c = newAdmission(512, 9*512)
	if n := fill(c.party('?', ""), anonymousShare); n > 257 {
		t.Errorf("requests that nobody signed got %d of 512 places", n)
	}
	if c.addressParty("192.0.2.1:1") != c.addressParty("192.0.2.1:2") || c.addressParty("[2001:db8::1]:1") != c.addressParty("[2001:db8::2:3]:2") {
		t.Error("one client counts as two")
	}
}

func TestUserLeavesPlacesForTheRestOfItsAccount(t *testing.T) {
	c := newAdmission(512, 9*512)
	fill := func(user partyID) (n int) {
		for ; ; n++ {
			var s ticket
			if s.acquire(c); !s.join(0, accountShare) || !s.joinUser(user) {
				s.release()
				return n
			}
		}
	}
	if first, second := fill(1), fill(2); first < 400 || second < 32 {
		t.Errorf("two users got %d and %d of 512 places, want at least 400 and 32", first, second)
	}
}

func TestNoUserIsRejectedForTheRequestsOfAnother(t *testing.T) {
	c := newAdmission(512, 9*512)
	admit := func(s *ticket, user string) bool {
		s.acquire(c)
		return s.join(c.addressParty("192.0.2.1:1"), addressShare) && s.join(c.party('#', "team"), accountShare) && s.joinUser(c.party('/', user))
	}
	var s ticket
	for admit(&s, "greedy") {
		s.wait()
	}
	s.release()
	const users = 100_000
	rejected := 0
	for i := range users {
		if !admit(&s, strconv.Itoa(i)) {
			rejected++
		}
		s.release()
	}
	if rejected != 0 {
		t.Errorf("the first request of %d of %d users was rejected, want none", rejected, users)
	}
}

// TestDocumentMemory checks that memory for documents grows with the received bytes and has shares. In earlier
// versions, bodies that were only announced used all of it.
func TestDocumentMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t, func(c *Config) { c.XMLBytesMax = xmlBodyMax })
		h.bucket("bucket")
		slow := func(sent int) rawConn {
			c := h.dial()
			io.WriteString(c, h.head("POST", "/bucket?delete", xmlBodyMax, "Content-Md5", "XUFAKrxLKna5cZ2REBfFkg==")+strings.Repeat("x", sent))
			synctest.Wait()
			return c
		}
		delete := func(status int, code string) {
			t.Helper()
			doc := "<Delete><Object><Key>k</Key></Object></Delete>"
			c := h.dial()
			io.WriteString(c, h.head("POST", "/bucket?delete", len(doc), "Content-Md5", md5Of([]byte(doc)))+doc)
			h.want(c.read(t, "POST"), status, code)
		}
		for range 8 {
			slow(1)
		}
		delete(200, "")
		// Only received bytes count, and they leave something for another account.
		c := slow(xmlBodyMax - 2<<20)
		if used := h.handler.documents.Used(); used < xmlBodyMax/2 || used > xmlBodyMax {
			t.Errorf("%d bytes held", used)
		}
		delete(200, "") // a small one is accepted, even from the account that uses most
		h.key, h.secret = "BOB", "bob-secret"
		delete(403, "AccessDenied") // of the bucket, after the document was read
		c.Close()
		h.key, h.secret = "ALICE", "alice-secret"
		synctest.Wait()
		delete(200, "")
		time.Sleep(3 * time.Minute) // the others are disconnected, first because they do not send, then because they do not read the response
	})
}

// TestAnswerMemory checks that listings that clients do not read use only their share of memory. In earlier versions,
// each one used up to 3 MiB, without a limit.
func TestAnswerMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t, func(c *Config) { c.XMLBytesMax = xmlBodyMax })
		h.bucket("bucket")
		for i := range 1000 {
			h.fake.PutObject(t.Context(), alice(), putInput("bucket", fmt.Sprint(i, strings.Repeat("x", 1000)), ""))
		}
		for range 20 {
			io.WriteString(h.dial(), h.head("GET", "/bucket?list-type=2", 0))
			synctest.Wait()
		}
		if used := h.handler.answers.Used(); used < xmlBodyMax/2 || used > xmlBodyMax {
			t.Errorf("%d bytes held", used)
		}
		c := h.dial()
		io.WriteString(c, h.head("GET", "/bucket?list-type=2", 0))
		h.want(c.read(t, "GET"), 503, "SlowDown")
		io.WriteString(c, h.head("GET", "/bucket?list-type=2&max-keys=10", 0))
		h.want(c.read(t, "GET"), 200, "")
		time.Sleep(3 * time.Minute) // the others are disconnected
		if used := h.handler.answers.Used(); used != 0 {
			t.Errorf("%d bytes still held", used)
		}
	})
}

// TestSlowFormsEnd checks that the fields of a form must arrive within a minute in total, because their sender is not
// yet authenticated.
func TestSlowFormsEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t)
		h.bucket("bucket")
		c := h.dial()
		go func() {
			io.WriteString(c, formHead(30000))
			for range 1000 {
				time.Sleep(time.Second)
				if _, err := io.WriteString(c, "-"); err != nil {
					return
				}
			}
		}()
		began := time.Now()
		h.want(c.read(t, "POST"), 400, "RequestTimeout")
		if took := time.Since(began); took > h.handler.cfg.IdleTimeout+time.Second {
			t.Errorf("given up after %v", took)
		}
		c.Close()
		time.Sleep(2 * time.Second)
	})
}

// TestSlowClientsYield checks that a client slower than 1 KiB per second is served until others need its capacity. 2
// KiB are enough.
func TestSlowClientsYield(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dense := false
		h := newBubble(t, func(c *Config) { c.Dense = func() bool { return dense } })
		h.bucket("bucket")
		put := func(rate int) answer {
			c := h.dial()
			size := 300 * rate
			go func() {
				io.WriteString(c, h.head("PUT", "/bucket/key", size))
				for range 300 {
					time.Sleep(time.Second)
					if _, err := io.WriteString(c, strings.Repeat("x", rate)); err != nil {
						return
					}
				}
			}()
			a := c.read(t, "PUT")
			c.Close()
			return a
		}
		get := func(rate int) (got int) {
			h.fake.PutObject(t.Context(), alice(), putInput("bucket", "large", strings.Repeat("x", 300*rate)))
			c := h.dial()
			io.WriteString(c, h.head("GET", "/bucket/large", 0))
			buf := make([]byte, rate)
			for {
				c.SetReadDeadline(time.Now().Add(10 * time.Second))
				n, err := io.ReadFull(c, buf)
				if got += n; err != nil || got > 300*rate {
					c.Close()
					return got
				}
				time.Sleep(time.Second)
			}
		}
		h.want(put(1), 200, "")
		dense = true
		h.want(put(1), 400, "RequestTimeout")
		h.want(put(2048), 200, "")
		if got := get(2048); got < 300*2048 {
			t.Errorf("cut after %d bytes at 2 KiB a second", got)
		}
		if got := get(900); got > 200*900 {
			t.Errorf("%d bytes were sent to a client that took 900 a second while others waited", got)
		}
		time.Sleep(2 * time.Second)
	})
}

// TestSlowStreamsHoldNoPlace checks the same with HTTP/2 and TLS, where one connection carries everything.
func TestSlowStreamsHoldNoPlace(t *testing.T) {
	h := newHandler(t, func(c *Config) { c.RequestsMax = 4 })
	h.srv = httptest.NewUnstartedServer(h.handler)
	h.srv.EnableHTTP2 = true
	h.srv.StartTLS()
	t.Cleanup(h.srv.Close)
	h.bucket("bucket")
	h.fake.PutObject(t.Context(), alice(), putInput("bucket", "key", "x"))
	for i := range 12 {
		body, w := io.Pipe()
		defer w.CloseWithError(io.ErrClosedPipe)
		req := h.request("PUT", "/bucket/slow", nil, "X-Amz-Content-Sha256", sigv4.UnsignedPayload)
		req.Body, req.ContentLength = body, 100
		go func() {
			if resp, err := h.srv.Client().Do(req); err == nil {
				resp.Body.Close()
			}
		}()
		w.Write([]byte("x"))
		for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
			if work, all := counts(h.handler.admission.total.Load()); work == 0 && all == int64(i+1) {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("%d requests at work and %d in all after %d slow ones", work, all, i+1)
			}
		}
	}
	if a := h.want(h.do("HEAD", "/bucket/key", nil), 200, ""); a.ProtoMajor != 2 {
		t.Error(a.Proto)
	}
}

// TestAnswersFitTheirBuffers checks that at most half of the memory that a slow client uses for its response is not
// counted, except for the memory of short responses.
func TestAnswersFitTheirBuffers(t *testing.T) {
	b, err := New(Config{Accounts: testAccounts}, newFake())
	if err != nil {
		t.Fatal(err)
	}
	h := b.(*handler)
	for _, size := range []int{100, routing.SmallBytes, routing.SmallBytes + 1, 300 << 10, 600 << 10} {
		q := &request{h: h, r: httptest.NewRequest("GET", "/bucket", nil)}
		q.out.B = append(make([]byte, 0, pageBytesMax), strings.Repeat("x", size)...) // a buffer from a long response
		if err := q.holdAnswer(); err != nil {
			t.Fatal(err)
		}
		if len(q.out.B) != size {
			t.Fatalf("an answer of %d bytes has %d", size, len(q.out.B))
		}
		if held := int64(cap(q.out.B)) - q.answered.Size(); held > max(keepBytesMax, int64(size)) {
			t.Errorf("an answer of %d bytes keeps %d that are not counted", size, held)
		}
		q.end()
		if used := h.answers.Used(); used != 0 {
			t.Fatalf("%d bytes are counted for ever", used)
		}
	}
}
