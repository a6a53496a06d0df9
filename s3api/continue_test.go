package s3api

import (
	"io"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestOnlyBotocoreGetsFurtherContinuesDuringALongUpload(t *testing.T) {
	for agent, want := range map[string]int{"aws-cli/2.0": 1 + continuesMax, "other": 1} {
		bubble.Test(t, func(t *testing.T) {
			h := newBubble(t, func(*Config) {})
			h.bucket("bucket")
			c := h.dial()
			defer c.Close()
			go func() {
				headers := "\r\nExpect: 100-continue\r\nConnection: close\r\nUser-Agent: " + agent + "\r\n"
				io.WriteString(c, strings.Replace(h.head("PUT", "/bucket/key", 10), "\r\n", headers, 1))
				for range 10 {
					time.Sleep(20 * time.Second)
					io.WriteString(c, "x")
				}
			}()
			got, _ := io.ReadAll(c)
			if strings.Count(string(got), "100 Continue") != want || !strings.Contains(string(got), "200 OK") {
				t.Errorf("%s got %q, want %d interim responses and success", agent, got, want)
			}
		})
	}
}
