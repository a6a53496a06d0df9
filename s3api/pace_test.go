package s3api

import (
	"net/http/httptest"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestOnlyAFastDownloadMakesTheNextOneBeginWithLargePieces(t *testing.T) {
	for name, c := range map[string]struct {
		bytes     int64
		untilNext time.Duration
		protocol  int
		want      int
	}{
		"fast":                {1 << 20, 100 * time.Millisecond, 1, fastPieceBytes},
		"accepted by buffers": {1 << 20, time.Second, 1, pieceBytes},
		"too short to know":   {pieceBytes, 0, 1, pieceBytes},
		"HTTP/2":              {1 << 20, 0, 2, pieceBytes},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := httptest.NewRequestWithContext(ConnContext(t.Context(), nil), "GET", "/b/k", nil)
				r.ProtoMajor = c.protocol
				(&request{r: r, began: time.Now(), bytesOut: c.bytes}).noteDownload()
				time.Sleep(c.untilNext)
				next := &request{r: r, began: time.Now()}
				if next.downloadContext(); next.piece() != c.want {
					t.Errorf("the first piece has %d bytes, want %d", next.piece(), c.want)
				}
				if time.Sleep(time.Second); next.piece() != pieceBytes {
					t.Errorf("a client that has become slow gets %d bytes, want %d", next.piece(), pieceBytes)
				}
			})
		})
	}
}
