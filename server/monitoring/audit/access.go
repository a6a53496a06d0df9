package audit

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3xml"
	"cairn/storage"
	"cairn/storage/base/worker"
)

// Limits for the lines collected in memory.
const (
	accessBytesMax = 64 << 20 // of all buckets
	accessFileMax  = 4 << 20  // of one bucket; a longer log is written immediately
	accessTries    = 3
)

// accessLogs contains the lines of server access logs that have not been written yet. Delivery is best effort, as in
// AWS: lines are dropped and counted if there are too many or if they cannot be written.
type accessLogs struct {
	bytesMax int64 // of all buckets; 0 is accessBytesMax

	mu      sync.Mutex
	logs    map[accessKey]*accessLog
	bytes   int64
	lines   int64
	dropped int64
	trouble string
	full    chan struct{} // signaled when a log is long enough; created by the first caller of poked
}

// accessKey contains everything that the lines of one object have in common.
type accessKey struct {
	source, kept string // the bucket that is logged, and its setting
	day          int64  // days since 1970 if each object contains the events of one day; otherwise 0
}

type accessLog struct {
	to    s3api.AccessLog
	owner string
	text  []byte
	lines int64
	tries int
}

func (l *accessLogs) poked() chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.full == nil {
		l.full = make(chan struct{}, 1)
	}
	return l.full
}

// add adds the lines of a request, if its buckets have access logs.
func (l *accessLogs) add(c *s3api.Call) {
	if c.Logging != "" && c.Bucket != "" {
		l.line(c.Bucket, c.Logging, c.Owner, c.Received, func(b []byte) ([]byte, int64) { return appendAccess(b, c) })
	}
	if c.SourceLogging != "" && c.SourceBucket != "" {
		l.line(c.SourceBucket, c.SourceLogging, c.SourceOwner, c.Received, func(b []byte) ([]byte, int64) { return appendCopySource(b, c), 1 })
	}
}

// Expired records versions that lifecycle rules have removed.
func (a *Audit) Expired(all []Expired) {
	now := a.cfg.Now()
	for i := range all {
		e := &all[i]
		a.access.line(e.Bucket, e.Logging, e.Owner, now, func(b []byte) ([]byte, int64) { return appendExpired(b, e, now), 1 })
	}
}

func (l *accessLogs) line(source, kept, owner string, at time.Time, write func([]byte) ([]byte, int64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := accessKey{source: source, kept: kept}
	if strings.Contains(kept, string(s3xml.LogByEvent)) {
		k.day = at.Unix() / 86400
	}
	one := l.logs[k]
	if one == nil {
		to, ok := s3api.ParseAccessLog(kept)
		if !ok {
			return
		}
		if to.Format != s3xml.LogByEvent {
			k.day = 0
		}
		k.source, k.kept = strings.Clone(k.source), strings.Clone(k.kept)
		if one = l.logs[k]; one == nil {
			one = &accessLog{to: to, owner: strings.Clone(owner)}
			if l.logs == nil {
				l.logs = map[accessKey]*accessLog{}
			}
			l.logs[k] = one
		}
	}
	before := len(one.text)
	text, lines := write(one.text)
	if l.bytes+int64(len(text)-before) > l.limit() {
		l.dropped += lines
		return
	}
	one.text = text
	one.lines += lines
	l.lines += lines
	l.bytes += int64(len(text) - before)
	if (one.isFull() || (l.isCrowded() && one.tries == 0)) && l.full != nil {
		select {
		case l.full <- struct{}{}:
		default:
		}
	}
}

// isFull reports whether a log must be written immediately. A log that could not be written waits for the next regular
// time. Otherwise, a busy bucket would use up its attempts in a moment.
func (one *accessLog) isFull() bool { return len(one.text) >= accessFileMax && one.tries == 0 }

func (l *accessLogs) limit() int64 { return cmp.Or(l.bytesMax, accessBytesMax) }

// isCrowded reports whether all logs must be written now, before lines are dropped. The caller holds mu.
func (l *accessLogs) isCrowded() bool { return l.bytes >= l.limit()/2 }

// take returns and removes the logs to write: all of them, or those that cannot wait.
func (l *accessLogs) take(all bool) map[accessKey]*accessLog {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[accessKey]*accessLog{}
	crowded := l.isCrowded()
	for k, one := range l.logs {
		if !all && !one.isFull() && (!crowded || one.tries > 0) {
			continue
		}
		if delete(l.logs, k); len(one.text) > 0 { // all its lines may have been dropped
			out[k] = one
		}
	}
	return out
}

// back records the result of writing a log. If the log could not be written, back keeps it for another attempt, and its
// bytes still count. After too many attempts, back drops its lines and returns true.
func (l *accessLogs) back(k accessKey, one *accessLog, err error) (gaveUp bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.bytes -= int64(len(one.text))
		return false
	}
	if one.tries++; one.tries >= accessTries {
		l.bytes -= int64(len(one.text))
		l.dropped += one.lines
		return true
	}
	if newer := l.logs[k]; newer != nil {
		one.text = append(one.text, newer.text...)
		one.lines += newer.lines
	}
	if l.logs == nil {
		l.logs = map[accessKey]*accessLog{}
	}
	l.logs[k] = one
	return false
}

// writeAccessLogs writes the collected lines every few minutes, until ctx ends.
func (a *Audit) writeAccessLogs(ctx context.Context) {
	every := time.NewTicker(a.cfg.AccessEvery)
	defer every.Stop()
	full := a.access.poked()
	for {
		select {
		case <-ctx.Done():
			return
		case <-every.C:
			a.flushAccessLogs(ctx, true)
			worker.Report(ctx, nil)
		case <-full:
			a.flushAccessLogs(ctx, false)
		}
	}
}

// flushAccessLogs writes logs. If writing fails because ctx ends, that does not count as an attempt.
func (a *Audit) flushAccessLogs(ctx context.Context, all bool) {
	trouble := ""
	for k, one := range a.access.take(all) {
		err := a.putAccessLog(ctx, k, one)
		if err != nil {
			trouble = fmt.Sprintf("access logs of %s can't be written to %s: %v", k.source, one.to.Bucket, err)
			worker.Fail(ctx, errors.New(trouble))
			if ctx.Err() != nil {
				one.tries--
			}
		}
		if a.access.back(k, one, err) {
			a.cfg.Logger.Warn("access log lines dropped", "bucket", k.source, "target", one.to.Bucket, "lines", one.lines, "err", err)
		}
	}
	a.access.say(trouble, all)
}

// say records the error of the last write. It clears an earlier error only if all logs were written.
func (l *accessLogs) say(trouble string, all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if all || trouble != "" {
		l.trouble = trouble
	}
}

func (a *Audit) putAccessLog(ctx context.Context, k accessKey, one *accessLog) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	now := a.cfg.Now().UTC()
	if k.day != 0 {
		now = time.Unix(k.day*86400, 0).UTC()
	}
	key := one.to.Prefix
	if one.to.Format != s3xml.LogSimple {
		key += fmt.Sprintf("%s/%s/%s/%s/", a.records.number(one.owner), a.cfg.Region, k.source, now.Format("2006/01/02"))
	}
	var unique [8]byte
	rand.Read(unique[:])
	return a.cfg.Objects.PutLog(ctx, k.source, one.owner, one.to.Prefix, &objects.PutInput{
		Bucket: one.to.Bucket, Key: storage.Key(key + now.Format("2006-01-02-15-04-05-") + fmt.Sprintf("%X", unique)), Body: newText(one.text),
		Attributes: &metapb.Attributes{ContentType: "text/plain"}, DefaultClass: true,
	})
}
