package s3api

import (
	"archive/tar"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"crypto/md5"
	"encoding/hex"
	"hash/maphash"
	"io"
	"maps"
	"net/http"
	"path"
	"strings"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// MinIO's SDKs upload many small objects as one tar archive, which the server unpacks. cairn keeps the archive in
// memory, because its signature and checksums can be verified only at its end. It checks and authorizes all entries,
// and then stores each as a PutObject of its own.

const (
	snowballHeader     = "X-Amz-Meta-Snowball-Auto-Extract"
	snowballOptions    = "X-Amz-Meta-Minio-Snowball-"
	snowballRecords    = "minio.metadata." // prefix of the PAX records that contain an entry's headers
	snowballEntriesMax = 100_000
	snowballBytesMax   = 1 << 30   // of the decompressed archive
	snowballWindowMax  = 8 << 20   // memory of the decompression
	snowballSmallMax   = 128 << 10 // entries up to this size are stored concurrently, from buffers
)

// isSnowball reports whether a PutObject is an archive to unpack. At AWS, the header is ordinary metadata, so without
// the mode it counts only in the requests that MinIO's SDKs create for this purpose.
func (q *request) isSnowball() bool {
	return strings.EqualFold(q.hdr(snowballHeader), "true") &&
		(q.h.cfg.MinIO != nil || strings.HasPrefix(q.hdr("User-Agent"), "MinIO") && strings.HasPrefix(path.Base(string(q.key)), "snowball"))
}

func putSnowball(q *request) (*response, error) {
	if q.h.cfg.MinIO == nil {
		return nil, s3err.New(s3err.NotImplemented, "Snowball uploads need a server with --compat minio. Without it, upload the objects one by one.",
			s3err.Field{Name: "Header", Value: strings.ToLower(snowballHeader)})
	}
	if err := q.unconditional(); err != nil {
		return nil, err
	}
	if err := q.h.backend.Authorize(q.r.Context(), q.acct, q.bucket, q.key); err != nil {
		return nil, err
	}
	bytesMax := max(xmlBodyMax, q.h.cfg.XMLBytesMax/2)
	archive, err := q.readDocument(bytesMax, false)
	if err != nil {
		if s3err.From(err).Code == s3err.MaxMessageLengthExceeded {
			err = badArchive("it has more than " + itoa(bytesMax) + " bytes. Split it, or raise the server's memory and --buffer-bytes")
		}
		return nil, err
	}
	repeats, err := q.checkArchive(archive)
	if err == nil {
		err = q.storeArchive(archive, repeats)
	}
	if err != nil {
		return nil, err
	}
	sum := md5.Sum(archive) // some clients compare it with what they have sent
	q.set("ETag", `"`+hex.EncodeToString(sum[:])+`"`)
	return q.ok(), nil
}

func badArchive(why string) error {
	return s3err.New(s3err.InvalidRequest, "The snowball archive cannot be unpacked, so nothing was stored: "+why+".")
}

// checkArchive rejects an archive with an entry that cannot be stored. repeats reports whether a key may occur twice.
func (q *request) checkArchive(archive []byte) (repeats bool, err error) {
	seen, seed := map[uint64]bool{}, maphash.MakeSeed()
	err = q.eachEntry(archive, func(key storage.Key, r *http.Request) error {
		sum := maphash.String(seed, string(key))
		repeats, seen[sum] = repeats || seen[sum], true
		p := &request{h: q.h, r: r, id: q.id, op: q.op, bucket: q.bucket, key: key, params: q.params, sha256: q.sha256}
		p.known(q.acct)
		err := checkKey(string(key))
		if err == nil {
			err = p.checkHeaders()
		}
		if err == nil {
			_, err = p.attributes()
		}
		if err == nil {
			err = q.h.backend.Authorize(r.Context(), p.acct, q.bucket, key)
		}
		if err != nil {
			return errorForKey(err, key, "Nothing of the archive was stored.")
		}
		return nil
	})
	return repeats, err
}

// storeArchive stores the entries of a checked archive. If keys repeat, it keeps their order.
func (q *request) storeArchive(archive []byte, repeats bool) error {
	writes := newSubrequestGroup()
	defer writes.running.Wait() // they use q, which must not end with a panic before
	store := func(key storage.Key, r *http.Request) error {
		err := q.runSubrequest(q.op, key, r, func(p *request) error {
			p.verified = q.body.promised()
			err := p.checkHeaders()
			if err == nil {
				_, err = p.op.handle(p)
			}
			return err
		})
		if err != nil {
			return errorForKey(err, key, "This entry of the archive was not stored, but others may have been.")
		}
		return nil
	}
	err := q.eachEntry(archive, func(key storage.Key, r *http.Request) error {
		if repeats || r.ContentLength > snowballSmallMax {
			return store(key, r)
		}
		data := make([]byte, r.ContentLength)
		if _, err := io.ReadFull(r.Body, data); err != nil {
			return err
		}
		r.Body = io.NopCloser(bytes.NewReader(data))
		if !writes.start(func() error { return store(key, r) }) {
			return writes.wait()
		}
		return nil
	})
	if failed := writes.wait(); failed != nil {
		return failed
	}
	return err
}

// eachEntry calls fn with a PutObject request for each entry. The request's body is valid until fn returns.
func (q *request) eachEntry(archive []byte, fn func(key storage.Key, r *http.Request) error) error {
	plain, err := q.decompress(archive)
	if err != nil {
		return err
	}
	defer plain.Close()
	limited := &io.LimitedReader{R: plain, N: snowballBytesMax}
	entries, total := tar.NewReader(limited), int64(0)
	for n := 0; q.r.Context().Err() == nil; n++ {
		h, err := entries.Next()
		if h != nil {
			total += min(h.Size, snowballBytesMax+1) // a sparse file is larger than its part of the archive
		}
		switch {
		case limited.N == 0 || total > snowballBytesMax:
			return badArchive("it contains more than 1 GiB. Split it")
		case err == io.EOF:
			if _, err := io.Copy(io.Discard, limited); err != nil { // checksums of the compression come last
				return badArchive(err.Error())
			}
			return nil
		case err != nil:
			return badArchive(err.Error())
		case n == snowballEntriesMax:
			return badArchive("it has more than " + itoa(snowballEntriesMax) + " entries. Split it")
		}
		key, err := q.entryKey(h)
		if err != nil {
			return err
		}
		if key == "" {
			continue
		}
		r, err := q.entryRequest(h)
		if err != nil {
			return errorForKey(err, key, "Nothing of the archive was stored.")
		}
		r.Body = io.NopCloser(entries)
		if err := fn(key, r); err != nil {
			return err
		}
	}
	return q.r.Context().Err()
}

// decompress returns the tar stream of an archive.
func (q *request) decompress(archive []byte) (plain io.ReadCloser, err error) {
	src := bytes.NewReader(archive)
	begins := func(magic string) bool { return bytes.HasPrefix(archive, []byte(magic)) }
	switch {
	case len(archive) > 262 && string(archive[257:262]) == "ustar": // its first name could look like one of the following
		return io.NopCloser(src), nil
	case begins("\x1f\x8b"):
		plain, err = gzip.NewReader(src)
	case begins("\xff\x06\x00\x00"): // S2 or Snappy
		plain = io.NopCloser(s2.NewReader(src))
	case begins("BZh"):
		plain = io.NopCloser(bzip2.NewReader(src))
	case begins("\x28\xb5\x2f\xfd"):
		var d *zstd.Decoder
		if d, err = zstd.NewReader(src, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(snowballWindowMax)); err == nil {
			plain = d.IOReadCloser()
		}
	case begins("\x04\x22\x4d\x18"):
		return nil, s3err.New(s3err.NotImplemented, "LZ4 is not implemented for snowball archives: use gzip, zstd, S2 or bzip2.")
	default:
		return io.NopCloser(src), nil
	}
	if err != nil {
		return nil, badArchive(err.Error())
	}
	if q.held.Size() <= int64(len(archive)) { // once for both passes
		if err := q.hold(snowballWindowMax); err != nil {
			plain.Close()
			return nil, err
		}
	}
	return plain, nil
}

// entryKey returns the key of an entry; "" if it is not to be stored.
func (q *request) entryKey(h *tar.Header) (storage.Key, error) {
	name := strings.TrimLeft(strings.TrimPrefix(h.Name, "./"), "/")
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse:
		if name == "" {
			return "", badArchive("a file has no name")
		}
	case tar.TypeDir:
		if name == "" || name == "." || strings.EqualFold(q.hdr(snowballOptions+"Ignore-Dirs"), "true") {
			return "", nil
		}
		name, h.Size = strings.TrimSuffix(name, "/")+"/", 0
	case tar.TypeXGlobalHeader:
		return "", nil
	default:
		return "", badArchive(errs.Clip(h.Name) + " is neither a file nor a directory")
	}
	if prefix := strings.Trim(q.hdr(snowballOptions+"Prefix"), "/"); prefix != "" {
		name = prefix + "/" + name
	}
	return storage.Key(strings.Clone(name)), nil // a substring would keep a PAX header of up to 1 MiB in memory
}

// entryRequest returns the PutObject request for an entry, without a body. It has the entry's own headers, and the
// headers of the upload that can apply to each object.
func (q *request) entryRequest(h *tar.Header) (*http.Request, error) {
	if h.PAXRecords["minio.versionId"] != "" {
		return nil, s3err.New(s3err.NotImplemented, "Version IDs in snowball archives are not implemented: to copy objects with their IDs, see 'cairn import --help'.")
	}
	r := q.newSubrequest(q.r.Context(), http.MethodPut)
	r.ContentLength = h.Size
	for name, values := range q.r.Header {
		for _, prefix := range [...]string{"X-Amz-Meta-", "X-Amz-Storage-Class", "X-Amz-Tagging", "X-Amz-Object-Lock-", "X-Amz-Acl", "X-Amz-Grant-", encryptionHeader} {
			if strings.HasPrefix(name, prefix) {
				r.Header[name] = values
			}
		}
	}
	fields := map[string]string{}
	for record, value := range h.PAXRecords {
		if name, is := strings.CutPrefix(record, snowballRecords); is {
			fields[strings.ToLower(strings.Clone(name))] = strings.Clone(value) // see entryKey
		}
	}
	own, err := formHeader(fields)
	if err != nil {
		return nil, err
	}
	own.Del("X-Amz-Expected-Bucket-Owner")
	maps.Copy(r.Header, own)
	maps.DeleteFunc(r.Header, func(name string, _ []string) bool {
		return name == snowballHeader || strings.HasPrefix(name, snowballOptions)
	})
	return r, nil
}
