package apply

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"cairn/s3api/auth/iam"
)

// unnamedPrefix begins the mark of a file without a name. No name has a space.
const unnamedPrefix = "unnamed "

// unnamedMark returns the ownerTag that the file gives its users while it has no name. It has hashes, because tags
// allow fewer characters than paths.
func (f *File) unnamedMark() string {
	path, err := filepath.Abs(f.path)
	if err != nil { // the working directory is gone
		path = f.path
	}
	sum := sha256.Sum256([]byte(path))
	return fmt.Sprintf("%s %x", f.fileNameMark(), sum[:6])
}

// fileNameMark returns the beginning of unnamedMark, which is the same in every directory.
func (f *File) fileNameMark() string {
	sum := sha256.Sum256([]byte(filepath.Base(f.path)))
	return fmt.Sprintf("%s%x", unnamedPrefix, sum[:6])
}

// takesOver reports whether a file without a name gives a listed user its own mark. It replaces that of another unnamed
// file, which is usually this one before it was renamed or moved.
func (f *File) takesOver(mark string) bool {
	return mark == "" || (strings.HasPrefix(mark, unnamedPrefix) && mark != f.unnamedMark())
}

// isPiped reports whether the path is one that all piped files share.
func (f *File) isPiped() bool {
	return f.path == "-" || strings.HasPrefix(f.path, "/dev/") || strings.HasPrefix(f.path, "/proc/")
}

// planRemovedUsers disables the users that came from this file, and are no longer in it.
//
// A file without a name is recognized by two signs: its path, and the other users that have its mark. With less, a
// guess would either lock out the users of another file or leave access open. So prune must decide. That also holds
// when the file gets a name, because its earlier users still have the old mark.
func (p *planner) planRemovedUsers(prune bool) {
	users, listed := p.have.child("users"), map[string]bool{}
	for name := range p.want.child("users") {
		listed[users.child(name).text(ownerField)] = true
	}
	knownByName := p.want.has("name") && listed[p.want.text("name")]
	for _, name := range users.keys() {
		e := p.entity(iam.KindUser, name)
		mark := e.have.text(ownerField)
		if e.want != nil || e.have.isTrue("disabled") || isExternal(e.have) {
			continue
		}
		if mark == "" {
			p.Unlisted = append(p.Unlisted, name)
			continue
		}
		samePath := mark == p.file.unnamedMark()
		sameFileName := strings.HasPrefix(mark, p.file.fileNameMark())
		certain := mark == p.want.text("name") || (samePath && listed[mark] && !p.file.isPiped())
		possible := (sameFileName && !knownByName) || (strings.HasPrefix(mark, unnamedPrefix) && listed[mark])
		switch {
		case certain || (possible && prune):
			p.report(Change{Action: "change", Path: e.at.in("disabled").String(), Before: false, After: true, Note: RemovedUserNote})
			p.disableUser(e)
		case possible:
			p.reject(e.at, "a file without a name has listed this user, and cairn cannot tell whether it was this one. "+
				"If so, add --prune, or run 'cairn user disable %s'. Otherwise, give the file that lists the user a line like "+
				"'name: production', and apply it first", name)
		default:
			p.Unlisted = append(p.Unlisted, name)
		}
	}
}

// RemovedUserNote is the Note of the Change that disables such a user.
const RemovedUserNote = "the user is no longer in the file"
