package s3api

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func TestRequestsTakeTheirMemoryBeforeTheyReadRows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const budget = 1 << 20 // less than any of these pages
		h := newBubble(t, func(c *Config) { c.PageBytesMax = budget })
		h.bucket("bucket")
		send := func(method, path, body string) rawConn {
			c := h.dial()
			go io.WriteString(c, h.head(method, path, len(body), "Content-Md5", md5Of([]byte(body)))+body)
			synctest.Wait()
			return c
		}
		keys := "<Delete>" + strings.Repeat("<Object><Key>k</Key></Object>", 1000) + "</Delete>"
		for _, c := range []struct {
			method, path, body string
			status             int
			code               string
		}{
			{"GET", "/", "", 200, ""},
			{"GET", "/bucket", "", 200, ""},
			{"GET", "/bucket?list-type=2", "", 200, ""},
			{"GET", "/bucket?versions", "", 200, ""},
			{"GET", "/bucket?uploads", "", 200, ""},
			{"GET", "/bucket?lifecycle", "", 404, "NoSuchLifecycleConfiguration"},
			{"GET", "/bucket/key?uploadId=1", "", 404, "NoSuchUpload"},
			{"POST", "/bucket?delete", keys, 200, ""},
		} {
			if !h.handler.pageMemory.TryAcquire(budget) {
				t.Fatalf("before %s: an earlier request has kept its memory", c.path)
			}
			h.want(send(c.method, c.path, c.body).read(t, c.method), 503, "SlowDown")
			h.want(send("GET", "/bucket?max-keys=1", "").read(t, "GET"), 200, "")
			waiting := send(c.method, c.path, c.body)
			h.handler.pageMemory.Release(budget)
			h.want(waiting.read(t, c.method), c.status, c.code)
			synctest.Wait()
		}
		time.Sleep(3 * time.Minute) // the idle connections end
	})
}

func TestDocumentLargerThanItsBudgetSucceedsAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t, func(c *Config) { c.XMLBytesMax, c.DecodedBytesMax = 3<<20, 1<<20 })
		h.bucket("bucket")
		doc := "<Delete><Object><Key>k</Key></Object>" + strings.Repeat(" ", 4<<20) + "</Delete>"
		c := h.dial()
		go io.WriteString(c, h.head("POST", "/bucket?delete", len(doc), "Content-Md5", md5Of([]byte(doc)))+doc)
		h.want(c.read(t, "POST"), 200, "")
		time.Sleep(3 * time.Minute) // the idle connection ends
	})
}

func TestRejectedUploadCanBeSentToItsEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBubble(t, func(c *Config) { c.InProgressMax = 1 })
		h.bucket("bucket")
		slow, rejected := h.dial(), h.dial()
		io.WriteString(slow, h.head("PUT", "/bucket/slow", 100)+"some")
		synctest.Wait()
		sent := make(chan error)
		go func() {
			_, err := io.WriteString(rejected, h.head("PUT", "/bucket/key", 2<<20)+strings.Repeat("x", 2<<20))
			sent <- err
		}()
		h.want(rejected.read(t, "PUT"), 503, "SlowDown")
		testkit.Must(t, <-sent)
		time.Sleep(3 * time.Minute) // the slow client is disconnected
	})
}
