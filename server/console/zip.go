package console

import (
	"archive/zip"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net/http"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/wire/routing"
	"cairn/storage"
)

func refusal(k *client.Recorder) error { return refusalOf(k.Status, k.Body.Bytes()) }

func refusalOf(status int, body []byte) *client.Error {
	e := client.ParseError(status, nil, body)
	e.Code = cmp.Or(e.Code, http.StatusText(status))
	e.Text = e.Code + ": " + e.Message
	return e
}

// zip streams all objects below a prefix.
func (c *console) zip(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	bucket, prefix := q.Get("bucket"), q.Get("prefix")
	page, err := c.list(r, p, bucket, prefix, "")
	if err != nil {
		status := http.StatusBadGateway
		if e := client.AsError(err); e != nil {
			status = e.Status
		}
		refuse(w, status, err.Error())
		return
	}
	c.sendZip(w, r, p, bucket, prefix, func(a *archive) error { return a.below(prefix, page) })
}

// Chosen is a selection in a folder for one archive: JSON in the field "chosen" of POST api/zip.
type Chosen struct {
	Bucket  string   `json:"bucket"`
	Folder  string   `json:"folder"`  // prefix of all entries
	Keys    []string `json:"keys"`    // of objects
	Folders []string `json:"folders"` // with all their objects
}

const (
	chosenMax      = 1000             // keys and folders; objects.js has the same limit
	chosenBytesMax = chosenMax * 7000 // a key has up to 1024 bytes, and JSON writes some in six
)

// zipChosen streams a selection.
func (c *console) zipChosen(w http.ResponseWriter, r *http.Request, p *Person) {
	var in Chosen
	form, err := r.MultipartReader()
	var part io.Reader
	if err == nil {
		part, err = form.NextPart()
	}
	var doc []byte
	if err == nil {
		doc, err = io.ReadAll(part)
	}
	tooMany := fmt.Sprintf("an archive can have up to %d entries that are selected one by one: download their folder instead", chosenMax)
	limits := routing.Body{Format: routing.JSON, ItemsMax: chosenMax + 16} // the fields of Chosen are items, too
	if _, err := limits.Measure(doc); err != nil {
		refuse(w, http.StatusBadRequest, tooMany)
		return
	}
	if err == nil {
		err = json.Unmarshal(doc, &in)
	}
	all := append(append([]string{}, in.Keys...), in.Folders...)
	if err != nil || in.Bucket == "" || len(all) == 0 {
		refuse(w, http.StatusBadRequest, "select files or folders of a bucket")
		return
	}
	if len(all) > chosenMax {
		refuse(w, http.StatusBadRequest, tooMany)
		return
	}
	for _, name := range all {
		if len(name) > storage.KeyBytesMax {
			refuse(w, http.StatusBadRequest, fmt.Sprintf("a key can have up to %d bytes", storage.KeyBytesMax))
			return
		}
		if name == "" || !strings.HasPrefix(name, in.Folder) {
			refuse(w, http.StatusBadRequest, fmt.Sprintf("%q is not in the folder %q", name, in.Folder))
			return
		}
	}
	c.sendZip(w, r, p, in.Bucket, in.Folder, func(a *archive) error {
		for _, key := range in.Keys {
			if err := a.object(key, true); err != nil {
				return err
			}
		}
		for _, prefix := range in.Folders {
			if err := a.folder(prefix); err != nil {
				return err
			}
		}
		return nil
	})
}

// archive is a ZIP archive that is created while it is sent. At any time, only its directory, one page of a listing
// and one piece of an object are in memory.
type archive struct {
	*console
	from   *http.Request
	person *Person
	bucket string
	out    *zip.Writer
	names  entryNames
	memory routing.Lease // for names, and for the directory that out writes at the end
	// omitDenied leaves out even the names of objects that a policy denies, because they may not be shared.
	omitDenied bool
	omitted    bool // there was such an object
	// check, if not nil, is called before each object. An error ends the archive.
	check func() error
}

// archivesMax limits the archives that a node sends at the same time. It is not the pool of a route, because share
// links send archives and single files by the same route.
const archivesMax = 64

// sendZip responds with an archive that is named after a folder. If an object cannot be read to its end, the connection
// is closed, so that no browser saves an incomplete archive as complete.
func (c *console) sendZip(w http.ResponseWriter, r *http.Request, p *Person, bucket, folder string, fill func(*archive) error) {
	var place routing.Lease
	if !place.Take(c.archives, p.quotaKey(), 1) {
		refuseRequest(w, r, http.StatusTooManyRequests, routing.Pool{Of: "downloads of archives", Max: archivesMax}.Full().Error())
		return
	}
	defer place.Release()
	name := fileName(folder)
	if folder == "" {
		name = bucket
	}
	h := w.Header()
	h.Set("Content-Type", "application/zip")
	h.Set("Content-Disposition", "attachment; filename*=UTF-8''"+sigv4.EscapeQuery(name+".zip"))
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush() // so that the browser shows the download before the first object is read
	a := &archive{console: c, from: r, person: p, bucket: bucket, out: zip.NewWriter(w),
		names: entryNames{cut: strings.LastIndexByte(strings.TrimSuffix(folder, "/"), '/') + 1, seed: maphash.MakeSeed(), taken: map[uint64]bool{}}}
	defer a.memory.Release()
	err := fill(a)
	if err == nil && a.omitted {
		err = a.note("some-files", errors.New("this archive lacks files that the sender may not read or share"))
	}
	if err == nil {
		err = a.out.Close()
	}
	if err != nil {
		c.cfg.Logger.Info("download of several objects interrupted", "bucket", bucket, "folder", folder, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// Memory that an archive keeps until its end.
const (
	entryBytes = 200 // for an entry of the directory, without its name
	takenBytes = 32  // for an element of entryNames.taken
)

// name returns the name of the entry for a key, and counts the memory of that entry.
func (a *archive) name(key string) (string, error) {
	known := len(a.names.taken)
	name := a.names.of(key)
	if !a.memory.Take(a.entries, a.person.quotaKey(), int64(entryBytes+len(name)+takenBytes*(len(a.names.taken)-known))) {
		return "", fmt.Errorf("the directories of archives are limited to %d bytes of memory: download fewer files at a time, or raise --memory-limit", a.cfg.ArchiveBytesMax)
	}
	return name, nil
}

// marker adds the entry of a folder itself.
func (a *archive) marker(key string, modified time.Time) error {
	name, err := a.name(key)
	if err == nil {
		_, err = a.out.CreateHeader(&zip.FileHeader{Name: name, Modified: modified})
	}
	return err
}

// folderNote adds a note in place of a folder.
func (a *archive) folderNote(prefix string, why error) error {
	name, err := a.name(prefix)
	if err != nil {
		return err
	}
	return a.note(name, why)
}

// folder adds all objects of a selected folder, or a note if it is empty or cannot be listed.
func (a *archive) folder(prefix string) error {
	page, err := a.list(a.from, a.person, a.bucket, prefix, "")
	if e := client.AsError(err); e != nil && isObjectError(e) {
		return a.folderNote(prefix, err)
	}
	if err != nil {
		return err
	}
	if len(page.Entries) == 0 && page.Next == nil {
		return a.folderNote(prefix, errors.New("this folder is now empty"))
	}
	return a.below(prefix, page)
}

// below adds all objects below a prefix. page is the first page of their listing.
func (a *archive) below(prefix string, page client.Page) (err error) {
	for {
		for _, o := range page.Entries {
			if strings.HasSuffix(o.Key, "/") && o.Size == 0 && !a.omitDenied {
				err = a.marker(o.Key, o.Modified)
			} else {
				err = a.object(o.Key, false)
			}
			if err != nil {
				return err
			}
		}
		if page.Next == nil {
			return nil
		}
		if page, err = a.list(a.from, a.person, a.bucket, prefix, page.Next.Token); err != nil {
			return err
		}
	}
}

func (c *console) list(r *http.Request, p *Person, bucket, prefix, token string) (client.Page, error) {
	release, err := c.listings.acquire(r.Context(), p.Account)
	if err != nil {
		return client.Page{}, err
	}
	defer release()
	return c.listPage(r.Context(), r, p, &client.Recorder{}, bucket, client.ListQuery{Prefix: prefix, After: client.Position{Token: token}})
}

// object adds an object, or a note that says why it cannot be read. A deleted object gets a note only if it was
// selected by name.
func (a *archive) object(key string, chosen bool) error {
	if a.check != nil {
		if err := a.check(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(a.from.Context())
	defer cancel()
	name, err := a.name(key)
	if err != nil {
		return err
	}
	var begun error
	var written counter
	k := &client.Recorder{}
	k.Sink = func(status int, h http.Header) io.Writer {
		if status != http.StatusOK {
			return &k.Body
		}
		written.want = h.Get("Content-Length")
		if strings.HasSuffix(name, "/") && written.want != "0" { // named like a folder, but not empty
			name += a.names.free(name, "_", false)
		}
		entry := &zip.FileHeader{Name: name, Method: zip.Store}
		entry.Modified, _ = http.ParseTime(h.Get("Last-Modified")) // without it, the entry has no time
		written.to, begun = a.out.CreateHeader(entry)
		if begun != nil {
			cancel()
			return io.Discard
		}
		return &written
	}
	a.get(ctx, a.from, a.person, k, a.bucket, key, "")
	switch {
	case begun != nil:
		return begun
	case k.Status == http.StatusNotFound && !chosen:
		return nil
	case k.Status != http.StatusOK:
		err := refusal(k)
		if e := client.AsError(err); e != nil && isObjectError(e) {
			if a.omitDenied && e.Code == "AccessDenied" {
				a.omitted = true
				return nil
			}
			return a.note(name, err)
		}
		return err
	case k.Err != nil:
		return k.Err
	case written.want != "" && written.want != fmt.Sprint(written.n):
		return fmt.Errorf("%q ended after %d of %s bytes", key, written.n, written.want)
	}
	return nil
}

// isObjectError reports whether an error concerns only one object or folder: it is archived, needs a key of the client,
// was deleted, or a policy denies access. Others can still be read then.
func isObjectError(e *client.Error) bool {
	switch e.Code {
	case "ExpiredToken", "InvalidToken", "InvalidAccessKeyId": // the session has ended
		return false
	}
	return e.Status == http.StatusBadRequest || e.Status == http.StatusForbidden || e.Status == http.StatusNotFound
}

// note adds a text file in place of an object that cannot be read.
func (a *archive) note(name string, why error) error {
	at, base := path.Split(strings.TrimSuffix(name, "/"))
	w, err := a.out.Create(at + a.names.free(at, base+".NOT-READ.txt", false))
	if err == nil {
		_, err = fmt.Fprintln(w, why)
	}
	return err
}

type counter struct {
	to   io.Writer
	n    int64
	want string
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.to.Write(p)
	c.n += int64(n)
	return n, err
}

// entryNames turns keys, which can contain anything, into file names. No name leads out of the directory in which the
// archive is unpacked, and no two names are equal.
type entryNames struct {
	cut  int // bytes of the prefix that the names do not repeat
	seed maphash.Seed
	// taken has the hashes of up to entriesKnown names of files, and of folders with a slash at the end. The paths of all
	// folders of one key could take a megabyte. A collision only adds a number to a name.
	taken map[uint64]bool
}

func (e *entryNames) hash(in, name string) uint64 {
	return maphash.Comparable(e.seed, [2]string{in, name})
}

const (
	entriesKnown = 100_000 // names that are kept to detect duplicates
	partBytesMax = 230     // of one name: file systems accept 255, and a number may be added
)

func (e *entryNames) of(key string) string {
	parts := strings.Split(strings.ReplaceAll(key[min(e.cut, len(key)):], `\`, "_"), "/")
	var name strings.Builder
	name.Grow(len(key) - min(e.cut, len(key)))
	for i, part := range parts {
		last := i == len(parts)-1
		switch {
		case part == "" && last && name.Len() > 0:
			return name.String() // a folder
		case part == "":
			part = "_"
		case part == "." || part == "..":
			part = strings.ReplaceAll(part, ".", "_")
		}
		name.WriteString(e.free(name.String(), part, !last))
	}
	return name.String()
}

// free returns an unused name in a folder. Folders can be named again. But the keys a and a/b can both exist, while no
// file system has a file and a directory of the same name.
func (e *entryNames) free(in, part string, folder bool) string {
	ext := path.Ext(part)
	if ext == part || len(ext) > 16 {
		ext = ""
	}
	base := strings.TrimSuffix(part, ext)
	for n := partBytesMax - len(ext); len(base) > n; {
		_, size := utf8.DecodeLastRuneInString(base)
		base = base[:len(base)-size]
	}
	name := base + ext
	for i := 2; i < 1000 && (e.taken[e.hash(in, name)] || !folder && e.taken[e.hash(in, name+"/")]); i++ {
		name = fmt.Sprintf("%s (%d)%s", base, i, ext)
	}
	if folder {
		name += "/"
	}
	if len(e.taken) < entriesKnown {
		e.taken[e.hash(in, name)] = true
	}
	return name
}
