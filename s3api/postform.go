package s3api

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"strings"

	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

const (
	formBytesMax  = 20 << 10 // of a form without its file, before and after it (S3: 20 KB)
	formBufBytes  = 64 << 10 // forms up to this size are read entirely before the file is stored
	boundaryMax   = 70       // RFC 2046
	partHeaderMax = 4 << 10
)

func malformedForm() error { return s3err.New(s3err.MalformedPOSTRequest, "") }

// form reads multipart/form-data as it arrives: the fields before the file, then the file as a stream. As at S3,
// everything after the file is ignored. This is usually a submit button. But it must be small, because the length of
// the file is known only when its end is found.
//
// So for a large form, the size of the file is certain except for the last formBytesMax bytes; see sureLeft and rest.
type form struct {
	fields   map[string]string // by lower-case name
	filename string            // of the file, without directories

	src   io.Reader
	left  int64                   // bytes of the request that were not read yet
	buf   []byte                  // read but not yet returned: buf[at:]
	most  int                     // maximum size of buf
	hold  func(bytes int64) error // called before buf grows
	at    int
	delim []byte // CR LF -- boundary

	sureLeft int64 // bytes of the file that will certainly arrive and were not yet returned
	clean    int   // no delimiter begins in buf[at:clean]
	given    int64 // bytes of the file that were returned
	settled  bool  // the end of the file was found: buf[end]
	end      int
	limit    func(size int64) error // rejects a file with an invalid size as soon as the size is known; may be nil
}

// readForm reads the fields of a form of length bytes up to its file.
func readForm(src io.Reader, boundary string, length int64, hold func(int64) error) (*form, error) {
	f := &form{fields: make(map[string]string), src: src, left: length, delim: []byte("\r\n--" + boundary), hold: hold}
	f.most = int(min(int64(formBufBytes), length)) + 2
	if err := f.grow(); err != nil {
		return nil, err
	}
	f.buf = append(f.buf, "\r\n"...) // so that the first delimiter looks like the others
	if err := f.skip(f.delim); err != nil {
		return nil, err
	}
	for {
		isFile, err := f.part()
		if err != nil {
			return nil, err
		}
		if isFile {
			f.begin()
			return f, nil
		}
	}
}

// grow enlarges a full buffer, if allowed. Memory grows with the received bytes.
func (f *form) grow() error {
	to := min(f.most, max(documentBytesMin, 4*cap(f.buf)))
	if len(f.buf) < cap(f.buf) || to <= cap(f.buf) {
		return nil
	}
	if err := f.hold(int64(to - cap(f.buf))); err != nil {
		return err
	}
	f.buf = append(make([]byte, 0, to), f.buf...)
	return nil
}

// fill reads more of the request into the buffer, and drops bytes of the file that were already returned. It returns
// errors of the source unchanged.
func (f *form) fill() error {
	if f.left == 0 {
		return malformedForm()
	}
	if err := f.grow(); err != nil {
		return err
	}
	if f.at > 0 && f.fields == nil { // in the file, returned bytes are no longer needed
		n := copy(f.buf, f.buf[f.at:])
		f.buf, f.clean, f.at = f.buf[:n], f.clean-f.at, 0
	}
	room := f.buf[len(f.buf):cap(f.buf)]
	room = room[:min(int64(len(room)), f.left)]
	if len(room) == 0 {
		return s3err.Exceeded(s3err.MaxPostPreDataLengthExceededError, formBytesMax, "bytes")
	}
	n, err := f.src.Read(room)
	f.buf, f.left = f.buf[:len(f.buf)+n], f.left-int64(n)
	if n > 0 || err == nil {
		return nil
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// find reads until the buffer contains the text, and returns its position. It must be within the bytes that the fields
// can have.
func (f *form) find(text []byte) (int, error) {
	for from := f.at; ; {
		if i := bytes.Index(f.buf[from:], text); i >= 0 {
			if from+i > formBytesMax {
				return 0, s3err.Exceeded(s3err.MaxPostPreDataLengthExceededError, formBytesMax, "bytes")
			}
			return from + i, nil
		}
		from = max(f.at, len(f.buf)-len(text)+1)
		if len(f.buf) > formBytesMax+len(text) {
			return 0, s3err.Exceeded(s3err.MaxPostPreDataLengthExceededError, formBytesMax, "bytes")
		}
		if err := f.fill(); err != nil {
			return 0, err
		}
	}
}

func (f *form) skip(text []byte) error {
	i, err := f.find(text)
	f.at = i + len(text)
	return err
}

// part reads a part whose delimiter was already read, with the delimiter that ends the part. Of the file, it reads only
// the headers.
func (f *form) part() (isFile bool, err error) {
	for len(f.buf) < f.at+2 {
		if err := f.fill(); err != nil {
			return false, err
		}
	}
	if string(f.buf[f.at:f.at+2]) == "--" { // the form ends here
		return false, s3err.New(s3err.IncorrectNumberOfFilesInPostRequest, "", s3err.Field{Name: "ArgumentName", Value: "file"}, s3err.Field{Name: "ArgumentValue", Value: "0"})
	}
	// The search starts at the end of the delimiter's line, so that it also finds a part without headers.
	begin, err := f.find([]byte("\r\n"))
	if err != nil {
		return false, err
	}
	if len(bytes.Trim(f.buf[f.at:begin], " \t")) > 0 {
		return false, malformedForm()
	}
	f.at = begin
	if err := f.skip([]byte("\r\n\r\n")); err != nil {
		return false, err
	}
	name, filename, err := partHead(string(f.buf[begin:f.at]))
	if err != nil {
		return false, err
	}
	if name = strings.ToLower(name); name == "file" {
		f.filename = filename[strings.LastIndexAny(filename, `/\`)+1:]
		return true, nil
	}
	value := f.at - 2 // the CR LF of an empty value's delimiter may be that of the empty line
	f.at = value
	if err := f.skip(f.delim); err != nil {
		return false, err
	}
	end := f.at - len(f.delim)
	text := ""
	if end >= value+2 {
		text = string(f.buf[value+2 : end])
	}
	if _, twice := f.fields[name]; twice && !strings.HasPrefix(name, "x-ignore-") {
		return false, s3err.New(s3err.InvalidArgument, "The form has more than one field of the name '"+errs.Clip(name)+"'.",
			s3err.Field{Name: "ArgumentName", Value: errs.Clip(name)}, s3err.Field{Name: "ArgumentValue", Value: errs.Clip(text)})
	}
	f.fields[name] = text
	return false, nil
}

// partHead reads the headers of a part.
func partHead(head string) (name, filename string, err error) {
	if len(head) > partHeaderMax {
		return "", "", malformedForm()
	}
	seen := false
	for line := range strings.SplitSeq(strings.Trim(head, "\r\n"), "\r\n") {
		header, value, ok := strings.Cut(line, ":")
		if !ok {
			return "", "", malformedForm()
		}
		switch strings.ToLower(strings.TrimSpace(header)) {
		case "content-disposition":
			kind, params, err := mime.ParseMediaType(value)
			if err != nil || kind != "form-data" || seen {
				return "", "", malformedForm()
			}
			seen, name, filename = true, params["name"], params["filename"]
		case "content-transfer-encoding":
			switch strings.ToLower(strings.TrimSpace(value)) {
			case "7bit", "8bit", "binary":
			default: // HTML forms use no others, and the file would be stored encoded
				return "", "", notImplementedHeader("Content-Transfer-Encoding")
			}
		}
	}
	if name == "" {
		return "", "", malformedForm()
	}
	return name, filename, nil
}

// begin switches from the fields to the file.
func (f *form) begin() {
	rest := int64(len(f.buf)-f.at) + f.left
	n := copy(f.buf, f.buf[f.at:])
	f.buf, f.at, f.clean = f.buf[:n], 0, 0
	if rest > int64(f.most) {
		f.sureLeft = rest - formBytesMax
	}
}

// take returns the fields. After that, only the file is read.
func (f *form) take() map[string]string {
	fields := f.fields
	f.fields = nil
	return fields
}

// atMost returns an upper limit for the bytes of the file that were not yet returned.
func (f *form) atMost() int64 {
	if f.settled {
		return int64(f.end - f.at)
	}
	return int64(len(f.buf)-f.at) + f.left
}

// limitSure rejects a file whose certain bytes already exceed the limit.
func (f *form) limitSure() error {
	if f.limit == nil {
		return nil
	}
	err := f.limit(f.sureLeft)
	if e, ok := errors.AsType[*s3err.Error](err); ok && e.Code == s3err.EntityTooSmall {
		return nil // it may still grow
	}
	return err
}

// rest reads the form to its end and returns how many bytes of the file remain.
func (f *form) rest() (int64, error) {
	if f.settled {
		return int64(f.end - f.at), nil
	}
	if f.sureLeft > 0 {
		return 0, errors.New("the file was not read so far yet")
	}
	for f.left > 0 {
		if err := f.fill(); err != nil {
			return 0, err
		}
	}
	i := delimiter(f.buf[f.clean:], f.delim)
	if i < 0 {
		return 0, malformedForm()
	}
	f.settled, f.end = true, f.clean+i
	n := int64(f.end - f.at)
	if f.limit != nil {
		if err := f.limit(f.given + n); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// Read reads the file.
func (f *form) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if f.sureLeft == 0 {
		if _, err := f.rest(); err != nil {
			return 0, err
		}
		if f.at == f.end {
			return 0, io.EOF
		}
		n := copy(p, f.buf[f.at:f.end])
		f.at, f.given = f.at+n, f.given+int64(n)
		return n, nil
	}
	for f.clean <= f.at {
		if i := delimiter(f.buf[f.at:], f.delim); i == 0 {
			return 0, malformedForm() // too much data after the file
		} else if i > 0 {
			f.clean = f.at + i
		} else {
			f.clean = max(f.at, len(f.buf)-len(f.delim)-1)
		}
		if f.clean > f.at {
			break
		}
		if err := f.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p[:min(int64(len(p)), f.sureLeft)], f.buf[f.at:f.clean])
	f.at, f.given = f.at+n, f.given+int64(n)
	f.sureLeft -= int64(n)
	return n, nil
}

// delimiter returns the position of the delimiter with the end of its line, or -1. A longer text with the same
// beginning does not count.
func delimiter(b, delim []byte) int {
	for from := 0; ; {
		i := bytes.Index(b[from:], delim)
		if i < 0 {
			return -1
		}
		if next := b[from+i+len(delim):]; len(next) >= 2 && (string(next[:2]) == "--" || string(next[:2]) == "\r\n" || next[0] == ' ' || next[0] == '\t') {
			return from + i
		}
		from += i + 1
	}
}
