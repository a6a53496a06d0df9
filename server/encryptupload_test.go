package server_test

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
)

// announcedBody calls begin before each read.
type announcedBody struct {
	io.Reader
	begin func()
}

func (b announcedBody) Read(p []byte) (int, error) {
	b.begin()
	return b.Reader.Read(p)
}

func TestUploadInProgressAddsNoClearTextAfterEncryptStart(t *testing.T) {
	l := newLab(t, func(c *config.Config) { c.DefaultEncryption = "none" })
	client := &http.Client{Transport: &http.Transport{ExpectContinueTimeout: time.Minute}}
	defer client.CloseIdleConnections()
	start := sync.OnceFunc(func() { // the server asks for the body after it has chosen the encryption
		if _, err := admin.EncryptBuckets.Call(t.Context(), l.admin, admin.EncryptRequest{Bucket: "team"}); err != nil {
			t.Error(err)
		}
	})
	for _, want := range []string{"503 Service Unavailable ", "200 OK AES256"} {
		text := strings.Repeat("clear text", 1000)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, l.s3+"/team/slow", announcedBody{strings.NewReader(text), start})
		testkit.Must(t, err)
		r.ContentLength = int64(len(text))
		sdktest.Signer{Key: "ROOTKEY", Secret: "root-secret-key"}.Sign(t, r, sdktest.UnsignedPayload)
		r.Header.Set("Expect", "100-continue")
		response, err := client.Do(r)
		testkit.Must(t, err)
		response.Body.Close()
		if got := response.Status + " " + response.Header.Get("X-Amz-Server-Side-Encryption"); got != want {
			t.Errorf("got the status and encryption %q, want %q, because the scan may have passed the key", got, want)
		}
	}
}
