package server_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

func TestOverloadDoesNotFailTheHealthCheck(t *testing.T) {
	l := newLab(t, func(c *config.Config) { c.MaxRequests = 2 })
	put, err := s3.NewPresignClient(l.root).PresignPutObject(t.Context(), &s3.PutObjectInput{Bucket: new("team"), Key: new("key")})
	testkit.Must(t, err)
	host := strings.TrimPrefix(l.s3, "http://")
	stall := func(target string) {
		c, err := net.Dial("tcp", host)
		testkit.Must(t, err)
		t.Cleanup(func() { c.Close() })
		_, err = io.WriteString(c, target+" HTTP/1.1\r\nHost: "+host+"\r\nContent-Length: 100\r\n\r\n") // without its body
		testkit.Must(t, err)
	}
	// No single client can use all places.
	wait.Until(t, time.Minute, "stalled requests to use all places", func() bool {
		stall("POST /")
		stall("PUT " + strings.TrimPrefix(put.URL, l.s3))
		return l.statusOf(http.Get(l.s3+"/team/key")) == http.StatusServiceUnavailable
	})
	for range 20 {
		stall("PUT " + strings.TrimPrefix(put.URL, l.s3))
		testkit.Must(t, l.admin.Ready(t.Context()))
	}
}
