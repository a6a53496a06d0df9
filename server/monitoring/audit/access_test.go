package audit

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"cairn/storage/base/errs"
)

// TestAccessLogsOfABusyBucket: while access logs cannot be written, a bucket with many requests uses up its attempts no
// faster than others. The status shows the error until all logs have been written, and no empty objects are written.
func TestAccessLogsOfABusyBucket(t *testing.T) {
	s := &shelf{all: map[string][]byte{}}
	a := &Audit{cfg: Config{Objects: s, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}}
	full := a.access.poked()
	line := func(source, text string) {
		a.access.line(source, `{"Bucket":"logs","Prefix":"`+source+`/"}`, "owner", time.Now(), func(b []byte) ([]byte, int64) { return append(b, text...), 1 })
	}
	long := strings.Repeat("x", accessFileMax)
	s.away = errors.New("away")
	line("busy", long)
	for range 10 {
		select {
		case <-full:
			a.flushAccessLogs(t.Context(), false)
		default:
		}
		line("busy", "line\n")
	}
	if a.access.dropped != 0 || a.access.trouble == "" {
		t.Errorf("%d lines were given up in a moment; trouble %q", a.access.dropped, a.access.trouble)
	}
	line("quiet", "")
	s.away = nil
	a.flushAccessLogs(t.Context(), true)
	if len(s.all) != 1 || a.access.bytes != 0 || a.access.trouble != "" {
		t.Errorf("%d objects, %d bytes left, trouble %q", len(s.all), a.access.bytes, a.access.trouble)
	}
	for _, text := range s.all {
		if len(text) != accessFileMax+10*len("line\n") {
			t.Errorf("%d bytes", len(text))
		}
	}
	s.away = errs.New(errs.AccessDenied, "", "", "")
	line("busy", "line\n")
	for range accessTries {
		a.flushAccessLogs(t.Context(), true)
	}
	if a.access.dropped != 1 || a.access.bytes != 0 || len(a.access.logs) != 0 {
		t.Errorf("%d lines given up, %d bytes", a.access.dropped, a.access.bytes)
	}
}

func TestAccessLogsAreWrittenBeforeTheirMemoryIsFull(t *testing.T) {
	s := &shelf{all: map[string][]byte{}}
	a := &Audit{cfg: Config{Objects: s, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}}
	a.access.bytesMax = 1000
	full := a.access.poked()
	for range 100 {
		a.access.line("b", `{"Bucket":"logs"}`, "owner", time.Now(), func(b []byte) ([]byte, int64) { return append(b, make([]byte, 100)...), 1 })
		select {
		case <-full:
			a.flushAccessLogs(t.Context(), false)
		default:
		}
	}
	if a.access.dropped != 0 {
		t.Errorf("%d lines were dropped, want none", a.access.dropped)
	}
}
