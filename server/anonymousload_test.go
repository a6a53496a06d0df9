package server_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

func TestAnonymousLoadKeepsNoSignedCallOut(t *testing.T) {
	l := newLab(t, func(c *config.Config) { c.MaxRequests = 16 })
	const call = "POST / HTTP/1.1\r\nHost: s3\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 100\r\n\r\nAction="
	wait.Until(t, time.Minute, "anonymous calls to fill their share", func() bool {
		for range 10 {
			c, err := net.Dial("tcp", strings.TrimPrefix(l.s3, "http://"))
			testkit.Must(t, err)
			t.Cleanup(func() { c.Close() })
			_, err = io.WriteString(c, call) // without the rest of its body
			testkit.Must(t, err)
		}
		return l.statusOf(http.PostForm(l.s3+"/", url.Values{"Action": {"GetCallerIdentity"}, "Version": {"2011-06-15"}})) == 503
	})
	if text := l.try("GetUser", "UserName", "zoe"); !strings.Contains(text, "<UserName>zoe") {
		t.Errorf("got %s, want the signed call to succeed", text)
	}
}

func TestInventedSignaturesKeepNoSignedCallOut(t *testing.T) {
	l := newLab(t, func(c *config.Config) { c.MaxRequests = 16 })
	const call = "POST / HTTP/1.1\r\nHost: s3\r\nAuthorization: invented\r\nExpect: 100-continue\r\nContent-Length: 100\r\n\r\n"
	var first *bufio.Reader
	for i := range 100 { // their share has 72 places
		c, err := net.Dial("tcp", strings.TrimPrefix(l.s3, "http://"))
		testkit.Must(t, err)
		t.Cleanup(func() { c.Close() })
		testkit.Must(t, c.SetDeadline(time.Now().Add(30*time.Second)))
		_, err = io.WriteString(c, call) // without its body
		testkit.Must(t, err)
		responses := bufio.NewReader(c)
		l.statusOf(http.ReadResponse(responses, nil)) // 100 Continue shows that it has its place
		if i == 0 {
			first = responses
		}
	}
	if text := l.try("GetUser", "UserName", "zoe"); !strings.Contains(text, "<UserName>zoe") {
		t.Fatalf("got %s, want the signed call to succeed", text)
	}
	if status := l.statusOf(http.ReadResponse(first, nil)); status != http.StatusBadRequest {
		t.Errorf("got %d, want the oldest call to have timed out", status)
	}
}
