package s3api

import (
	"net/http"
	"strings"
	"time"
)

const (
	socketBytes  = 16 << 20 // how much of a body the buffers of a connection may hold
	continuesMax = 4        // proxies that are built with Go before 1.24 accept five interim responses in all
)

// repeatContinue keeps a client waiting whose body is read slowly, as when the links between zones are full. The
// client may have sent its last byte long ago, and aws-cli repeats an upload after 60 s without a byte of a response.
// HTTP allows several interim responses, but only botocore is known to need and to skip them.
func (b *body) repeatContinue(now time.Time) {
	if b.q.expects && b.left <= socketBytes && b.continues < continuesMax && isBotocore(b.q.r.UserAgent()) {
		b.continues++
		b.rc.SetWriteDeadline(now.Add(b.idle))
		b.q.w.WriteHeader(http.StatusContinue)
	}
}

func isBotocore(agent string) bool {
	return strings.HasPrefix(agent, "aws-cli/") || strings.HasPrefix(agent, "Boto3/")
}
