package audit

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/events/target"
	"cairn/server/monitoring/audit/journal"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/codec/checksum"
	"cairn/storage/drive/vfsx"
)

const (
	batchBytes   = 256 << 10 // sent together to a target or a file
	shipEvery    = 500 * time.Millisecond
	shipPauseMax = 15 * time.Second // between attempts
	sendTimeout  = 30 * time.Second
)

// shipping is the progress of the delivery.
type shipping struct {
	mu        sync.Mutex
	delivered int64
	refused   int64
	last      time.Time
	trouble   string

	// The remaining fields are used only by (*Audit).ship.
	target  target.Target
	name    string
	checked time.Time
}

// ship delivers records from the journal to the destination of the trail, in order, until ctx ends.
func (a *Audit) ship(ctx context.Context) {
	s := &a.shipping
	defer s.close()
	backoff := retry.Backoff{Min: time.Second, Max: shipPauseMax}
	for {
		pause := shipEvery
		more, err := a.shipSome(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			pause = backoff.Next()
			s.close() // a new connection may reach a server that can now accept records
		default:
			backoff.Reset()
		}
		s.note(err, a)
		worker.Report(ctx, err)
		if more && err == nil {
			continue
		}
		if err == nil {
			if err := a.journal.Settle(); err != nil {
				worker.Fail(ctx, err)
				s.note(err, a)
			}
		}
		if !retry.Sleep(ctx, pulse.After(pause)) {
			return
		}
	}
}

func (s *shipping) note(err error, a *Audit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.trouble = ""
		return
	}
	if s.trouble == "" {
		a.cfg.Logger.Warn("cannot deliver audit records, keeping them for another attempt", "err", err)
	}
	s.trouble = err.Error()
}

func (s *shipping) close() {
	if s.target != nil {
		_ = s.target.Close()
		s.target, s.name = nil, ""
	}
}

// shipSome delivers the next records, and reports whether there may be more.
func (a *Audit) shipSome(ctx context.Context) (more bool, err error) {
	t := a.current().row
	if a.trail.Load() == nil {
		return false, nil // the trail is not known yet
	}
	a.departing.Store(t.On && a.cfg.Departing != nil && a.cfg.Departing())
	toBucket := t.Bucket != ""                        // one object per segment
	nowhere := !toBucket && t.Target == "" && !t.File // there was never a trail: the records are from a time when that was not known
	if toBucket {
		every := a.cfg.FileEvery
		if !t.On || a.Departing() {
			every = 0 // no more records are added
		}
		a.journal.Seal(every)
	}
	from := a.journal.Shipped()
	b, err := a.journal.Read(from, batchBytes, toBucket)
	if err != nil {
		return false, err
	}
	if len(b.Text) == 0 {
		if b.Next != from {
			return false, a.journal.Advance(b.Next)
		}
		return false, nil
	}
	records := int64(bytes.Count(b.Text, []byte{'\n'}))
	switch {
	case nowhere:
		return true, a.journal.Advance(b.Next)
	case toBucket:
		b.Next, records, err = a.toBucket(ctx, &t, b, from)
	case t.Target != "":
		err = a.toTarget(ctx, t.Target, b.Text)
	default:
		err = a.toFile(b.Text)
	}
	if err != nil {
		return false, err
	}
	a.shipping.mu.Lock()
	a.shipping.delivered += records
	a.shipping.last = a.cfg.Now()
	a.shipping.mu.Unlock()
	return true, a.journal.Advance(b.Next)
}

// toBucket writes the part of a journal segment that starts at from as one object, with CloudTrail's layout. b contains
// its first records. The object's name depends only on the position, so a repeated attempt finds the existing object.
// toBucket returns the position of the next records and the number of records written.
func (a *Audit) toBucket(ctx context.Context, t *status.Trail, b journal.Batch, from journal.Pos) (next journal.Pos, records int64, err error) {
	unique := hex.EncodeToString(b.Segment.Unique[:])
	if !b.First { // part of the segment went to another destination
		unique += fmt.Sprintf("-%d", from.Offset)
	}
	var out bytes.Buffer
	z, err := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	if err != nil {
		return next, 0, err
	}
	next, records, last, err := a.pack(z, b)
	if err == nil {
		err = z.Close()
	}
	if err != nil {
		return next, 0, err
	}
	in := &objects.PutInput{
		Bucket: t.Bucket, Key: storage.Key(a.folder(t, last) + fmt.Sprintf("%s_CloudTrail_%s_%s_%s.json.gz", a.records.number(a.cfg.Account), a.cfg.Region, last.UTC().Format("20060102T1504Z"), unique)),
		Body: newText(out.Bytes()), DefaultClass: true, Conditions: objects.Conditions{IfNoneMatch: []string{"*"}},
		Attributes: &metapb.Attributes{ContentType: "application/json", Headers: []*metapb.KV{{Name: "Content-Encoding", Value: "gzip"}}},
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	_, err = a.cfg.Objects.PutObject(ctx, a.owner().WithoutQuota(), in)
	if errs.Is(err, errs.PreconditionFailed) {
		err = nil // an earlier attempt wrote the object, but this node did not get the response
	}
	return next, records, err
}

// pack writes the records of a segment that start at b, in small pieces: data read in a single step would have left the
// processor's cache before it is compressed. w writes to memory. last is the time of the newest record.
func (a *Audit) pack(w io.Writer, b journal.Batch) (next journal.Pos, records int64, last time.Time, err error) {
	segment, sep := b.Segment.Number, `{"Records":[`
	last = b.Segment.Begun
	for {
		for line := range bytes.Lines(b.Text) {
			line = bytes.TrimSuffix(line, []byte{'\n'})
			io.WriteString(w, sep)
			w.Write(line)
			sep = ","
			records++
			if at := timeOf(line); at.After(last) {
				last = at
			}
		}
		next = b.Next
		if b.Last {
			break
		}
		if b, err = a.journal.Read(next, batchBytes, true); err != nil {
			return next, 0, last, err
		}
		if len(b.Text) == 0 || b.Segment.Number != segment { // the rest was damaged
			next = journal.Pos{Segment: segment + 1}
			break
		}
	}
	io.WriteString(w, "]}")
	return next, records, last, nil
}

// folder returns the key prefix of a day's objects.
func (a *Audit) folder(t *status.Trail, day time.Time) string {
	return a.trailFolder(t) + day.UTC().Format(dayFolderLayout)
}

const dayFolderLayout = "2006/01/02/"

// trailFolder returns the prefix of the folders of all days.
func (a *Audit) trailFolder(t *status.Trail) string {
	return fmt.Sprintf("%sAWSLogs/%s/CloudTrail/%s/", t.Prefix, a.records.number(a.cfg.Account), a.cfg.Region)
}

// toTarget sends each record as a message. It counts and skips a record that the target permanently rejects. Searches
// still find that record.
func (a *Audit) toTarget(ctx context.Context, name string, text []byte) error {
	to, err := a.opened(ctx, name)
	if err != nil {
		return err
	}
	batch := messages(text)
	for len(batch) > 0 {
		one, cancel := context.WithTimeout(ctx, target.SendTimeout(to, sendTimeout))
		n, err := target.Deliver(one, to, batch)
		cancel()
		batch = batch[n:]
		var never *target.Rejected
		switch {
		case len(batch) == 0:
			return nil
		case errors.As(err, &never):
			a.cfg.Logger.Error("target permanently rejected audit record: 'cairn audit find --event "+batch[0].ID+"' shows it", "target", name, "event", batch[0].ID, "err", err)
			a.shipping.mu.Lock()
			a.shipping.refused++
			a.shipping.mu.Unlock()
			batch = batch[1:]
		case err != nil:
			return err
		}
	}
	return nil
}

// openedFor is how long a target is used before cairn checks whether its settings have changed.
const openedFor = time.Minute

func (a *Audit) opened(ctx context.Context, name string) (target.Target, error) {
	s := &a.shipping
	if s.target != nil && s.name == name && time.Since(s.checked) < openedFor {
		return s.target, nil
	}
	s.close()
	to, err := a.cfg.OpenTarget(ctx, name)
	if err != nil {
		return nil, err
	}
	if to == nil {
		return nil, errs.New(errs.InvalidArgument, "audit", name, "the target is of kind log now, which takes no records: give the trail another one")
	}
	s.target, s.name, s.checked = to, name, time.Now()
	return to, nil
}

// messages converts records to messages for targets.
func messages(text []byte) (batch []target.Message) {
	for line := range bytes.Lines(text) {
		line = bytes.TrimSuffix(line, []byte{'\n'})
		r := parse(line)
		m := target.Message{ID: idOf(line), Time: timeOf(line), Body: line, Event: "AwsApiCall"}
		if r != nil {
			m.Bucket, m.Key, m.Event = r.Params.Bucket, r.Params.Key, r.Name
		}
		batch = append(batch, m)
	}
	return batch
}

// toFile appends records to the file, which may have been moved since the last call. While the disk is nearly full, it
// writes nothing.
func (a *Audit) toFile(text []byte) error {
	fs := a.cfg.FS
	if usage, err := fs.GetDiskUsage(fs.PathDir(a.cfg.File)); err == nil && a.cfg.Reserve != nil && int64(usage.AvailBytes) < a.cfg.Reserve() {
		return errs.Newf(errs.DriveFull, "audit", a.cfg.File, "the disk has only %d MiB left: move old files of records away", usage.AvailBytes>>20)
	}
	f, err := fs.OpenFile(a.cfg.File)
	if errors.Is(err, os.ErrNotExist) {
		if err = vfsx.ReplacePrivateFile(fs, a.cfg.File, nil); err == nil {
			f, err = fs.OpenFile(a.cfg.File)
		}
	}
	if err != nil {
		return err
	}
	defer f.Close()
	id, err := f.ID()
	if err != nil {
		return err
	}
	if _, err := f.WriteV(id.Bytes, [][]byte{text}); err != nil {
		return err
	}
	return f.SyncData()
}

// body is an object's body in memory.
type body struct {
	*bytes.Reader
	sum []byte
}

func newText(p []byte) *body {
	h := checksum.New(metapb.ChecksumAlgorithm_CRC64NVME)
	h.Write(p)
	return &body{bytes.NewReader(p), h.Sum(nil)}
}

// Size implements objects.Body.
func (b *body) Size() int64 { return b.Reader.Size() }

// Checksums implements objects.Body.
func (b *body) Checksums() []*metapb.Checksum {
	return []*metapb.Checksum{{Algorithm: metapb.ChecksumAlgorithm_CRC64NVME, Value: b.sum}}
}

// Algorithm implements objects.Body.
func (b *body) Algorithm() metapb.ChecksumAlgorithm { return metapb.ChecksumAlgorithm_CRC64NVME }
