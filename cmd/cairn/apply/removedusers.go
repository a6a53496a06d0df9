package apply

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"cairn/s3api/iam"
)

// unnamedPrefix begins the mark of a file without a name. No name has a space.
const unnamedPrefix = "unnamed "

// unnamedMark returns the ownerTag of the users that the file creates while it has no name. It is a hash, because tags
// allow fewer characters than file names.
func (f *File) unnamedMark() string {
	sum := sha256.Sum256([]byte(filepath.Base(f.path)))
	return fmt.Sprintf("%s%x", unnamedPrefix, sum[:6])
}

// planRemovedUsers disables the users that came from this file, and are no longer in it.
//
// A file without a name is recognized by two signs: its file name, and the other users that it has created. With only
// one of them, a guess would either lock out the users of another file or leave access open. So prune must decide.
func (p *planner) planRemovedUsers(prune bool) {
	users, listed := p.have.child("users"), map[string]bool{}
	for name := range p.want.child("users") {
		listed[users.child(name).text(ownerField)] = true
	}
	for _, name := range users.keys() {
		e := p.entity(iam.KindUser, name)
		mark := e.have.text(ownerField)
		if mark == "" || e.want != nil || e.have.isTrue("disabled") {
			continue
		}
		sameFileName := mark == p.file.unnamedMark()
		certain := mark == p.want.text("name") || sameFileName && listed[mark]
		possible := !p.want.has("name") && strings.HasPrefix(mark, unnamedPrefix) && (sameFileName || listed[mark])
		switch {
		case certain || possible && prune:
			p.report(Change{Action: "change", Path: e.at.in("disabled").String(), Before: false, After: true, Note: RemovedUserNote})
			p.disableUser(e)
		case possible:
			p.reject(e.at, "a file without a name has created this user, and cairn cannot tell whether it was this one. "+
				"If so, add --prune, or run 'cairn user disable %s'. Otherwise, add a line like 'name: production'", name)
		}
	}
}

// RemovedUserNote is the Note of the Change that disables such a user.
const RemovedUserNote = "the user is no longer in the file"
