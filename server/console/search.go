package console

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/s3api/client"
)

const searchResultsMax = 10_000

type searchResult struct {
	Key     string     `json:"key"`
	Folder  bool       `json:"folder,omitempty"`
	Size    int64      `json:"size"`
	Changed *time.Time `json:"changed,omitempty"`
	Class   string     `json:"class,omitempty"`
	Gone    bool       `json:"gone,omitempty"` // the file is deleted
}

// searchLine is a line that a search sends while it is running.
type searchLine struct {
	Found []searchResult `json:"found,omitempty"`
	Seen  int64          `json:"seen"`           // names so far
	At    string         `json:"at,omitempty"`   // the folder that is being searched
	Full  bool           `json:"full,omitempty"` // there may be more than searchResultsMax
}

type searchFilter struct {
	prefix        string
	versions      bool        // include deleted files
	words         searchTerms // compared with the path below the prefix
	kinds         []string    // extensions; nil: all
	after, before time.Time
	folder        string // the folder of the last key
	lastMatch     string // the last folder that matched, which is sent once
}

// extensions returns the file extensions for a common type.
func extensions(kind string) []string {
	return map[string][]string{
		"image":    {"png", "jpg", "jpeg", "gif", "webp", "avif", "svg", "bmp", "ico", "heic", "tif", "tiff", "raw", "cr2", "nef", "psd"},
		"video":    {"mp4", "m4v", "mov", "webm", "mkv", "avi", "ogv", "mpg", "mpeg", "wmv"},
		"audio":    {"mp3", "m4a", "ogg", "oga", "opus", "wav", "flac", "aac", "wma"},
		"document": {"pdf", "doc", "docx", "odt", "xls", "xlsx", "ods", "ppt", "pptx", "odp", "txt", "md", "rtf", "csv", "epub"},
		"archive":  {"zip", "tar", "gz", "tgz", "bz2", "xz", "zst", "7z", "rar", "iso"},
	}[kind]
}

// parseSearchFilter reads the parameters of a search. why describes what is wrong with them.
func parseSearchFilter(get func(string) string, now time.Time) (s *searchFilter, why string) {
	if utf8.RuneCountInString(get("text")) > searchTextMax {
		return nil, fmt.Sprintf("Search for at most %d characters.", searchTextMax)
	}
	s = &searchFilter{prefix: get("prefix"), words: parseSearchTerms(get("text"))}
	if get("deleted") != "" {
		s.versions = true
	}
	if kind := get("type"); kind != "" {
		if s.kinds = extensions(kind); s.kinds == nil {
			return nil, "the type is image, video, audio, document or archive"
		}
	}
	for name, at := range map[string]*time.Time{"newer": &s.after, "older": &s.before} {
		text := get(name)
		if text == "" {
			continue
		}
		days, err := strconv.Atoi(text)
		if err != nil || days < 0 || days > 100_000 {
			return nil, name + " is a number of days"
		}
		*at = now.AddDate(0, 0, -days)
	}
	if len(s.words) == 0 && s.kinds == nil && s.after.IsZero() && s.before.IsZero() {
		return nil, "specify what to search for"
	}
	return s, ""
}

// onlyText reports whether folders are results, too: they have neither a type nor an age.
func (s *searchFilter) onlyText() bool {
	return len(s.words) > 0 && s.kinds == nil && s.after.IsZero() && s.before.IsZero()
}

// match adds the results of an entry: the folders in which it is the first entry, and the entry itself.
func (s *searchFilter) match(e *client.Entry, out []searchResult) []searchResult {
	if !e.Latest && !e.Folder {
		return out
	}
	below := e.Key[len(s.prefix):]
	cut := strings.LastIndexByte(strings.TrimSuffix(below, "/"), '/') + 1
	folder, name := below[:cut], below[cut:]
	whole := slices.ContainsFunc(s.words, func(w searchTerm) bool { return w.path })
	if folder != s.folder {
		if !whole && s.onlyText() {
			out = s.folders(folder, out)
		}
		s.folder = folder
	}
	if name == "" || s.kinds != nil && !slices.Contains(s.kinds, strings.TrimPrefix(fold(path.Ext(name)), ".")) || !s.after.IsZero() && e.Modified.Before(s.after) || !s.before.IsZero() && e.Modified.After(s.before) {
		return out
	}
	if !s.words.match(below) {
		return out
	}
	f := searchResult{Key: e.Key, Size: e.Size, Changed: &e.Modified, Class: e.Class, Gone: e.Marker}
	if strings.HasSuffix(e.Key, "/") && e.Size == 0 { // the marker of a folder
		if f = (searchResult{Key: e.Key, Folder: true}); e.Key == s.lastMatch {
			return out
		}
		s.lastMatch = e.Key
	}
	return append(out, f)
}

// folders adds the folders of a path that match and that did not contain the last key.
func (s *searchFilter) folders(folder string, out []searchResult) []searchResult {
	for at := 0; at < len(folder); {
		n := strings.IndexByte(folder[at:], '/') + 1
		key := s.prefix + folder[:at+n]
		if !strings.HasPrefix(s.folder, folder[:at+n]) && key != s.lastMatch && s.words.match(folder[:at+n]) {
			out = append(out, searchResult{Key: key, Folder: true})
			s.lastMatch = key
		}
		at += n
	}
	return out
}

// searchHere searches the first entries of the folder itself. Its subfolders can have a million names that come before
// them.
func (c *console) searchHere(r *http.Request, p *Person, bucket string, s *searchFilter) (line searchLine, err error) {
	l, err := c.listPageWithRetry(r.Context(), r, p, &client.Recorder{}, bucket, client.ListQuery{Versions: s.versions, Prefix: s.prefix, Delimiter: "/"})
	for i := range l.Entries {
		if e := &l.Entries[i]; !e.Folder || s.onlyText() {
			line.Found = s.match(e, line.Found)
		}
	}
	s.lastMatch = ""
	return line, err
}

// search streams the files and folders below a prefix that match.
func (c *console) search(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	s, why := parseSearchFilter(q.Get, c.cfg.Now())
	if why != "" {
		refuse(w, http.StatusBadRequest, why)
		return
	}
	c.serveStream(w, func(out *stream) error {
		line, err := c.searchHere(r, p, q.Get("bucket"), s)
		if err != nil {
			return err
		}
		all, early := len(line.Found), map[string]bool{}
		for _, f := range line.Found {
			early[f.Key] = true
		}
		if all > 0 {
			if err := out.send(line); err != nil {
				return err
			}
			line.Found = line.Found[:0]
		}
		err = c.walk(r, p, q.Get("bucket"), s.prefix, s.versions, func(page []client.Entry) error {
			for i := range page {
				line.Found = s.match(&page[i], line.Found)
			}
			line.Found = slices.DeleteFunc(line.Found, func(f searchResult) bool { return early[f.Key] })
			line.Seen += int64(len(page))
			line.At = s.prefix + s.folder
			if rest := searchResultsMax - all; len(line.Found) >= rest {
				line.Found, line.Full = line.Found[:rest], true
			}
			if !line.Full && !out.due() && (len(line.Found) == 0 || all > 0) {
				return nil // the first results are sent immediately
			}
			all += len(line.Found)
			if err := out.send(line); err != nil {
				return err
			}
			line.Found = line.Found[:0]
			if line.Full {
				return errFull
			}
			return nil
		})
		if err == errFull {
			return nil
		}
		if err == nil {
			line.At = ""
			err = out.send(line)
		}
		return err
	})
}
