package vfsx_test

import (
	"strings"
	"syscall"
	"testing"

	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/memfs"
)

// mirroredDrives are two drives with an encrypted file each. The first one also has an encrypted name.
type mirroredDrives struct {
	*testing.T
	*memfs.Mem
	e     *vfsx.Encrypted
	older []byte // the key file of the first drive before a rotation
	name  []byte
}

const keysOfA = "/a/" + vfsx.FileKeysName

func newMirroredDrives(t *testing.T) *mirroredDrives {
	d := &mirroredDrives{T: t, Mem: memfs.New(), name: []byte("name")}
	do(t, d.MkdirAll("/a/state", 0o755), d.MkdirAll("/a/extents", 0o755), d.MkdirAll("/b/state", 0o755))
	d.restart()
	writeFile(t, d.e, "/b/state/x", []byte("text"))
	_, err := d.e.Names("/a").Hide([16]byte{}, d.name)
	d.older = readFile(t, d.Mem, keysOfA)
	do(t, err, d.e.Rotate())
	writeFile(t, d.e, "/a/state/x", []byte("text"))
	return d
}

func (d *mirroredDrives) restart() {
	d.Mem = d.KillClone()
	var err error
	d.e, err = twoDrives(d.T, d.Mem, seal.Key{1})
	do(d.T, err)
	hold(d.T, d.e, "/a")
	hold(d.T, d.e, "/b")
}

func (d *mirroredDrives) mirror(dir string) string {
	return dir + "/" + d.e.MirrorName(dir)
}

func (d *mirroredDrives) copyFile(from, to string) {
	do(d.T, vfsx.ReplacePrivateFile(d.Mem, to, readFile(d.T, d.Mem, from)))
}

func (d *mirroredDrives) checkKeys() []error {
	damaged, _ := d.e.CheckKeys(func(string) bool { return false })
	return damaged
}

func TestDriveSurvivesTheLossOfEitherKeyFile(t *testing.T) {
	for name, damage := range map[string]func(d *mirroredDrives, path string){
		"flipped": func(d *mirroredDrives, path string) { do(d.T, d.XorByte(path, 130, 1)) },
		"empty":   func(d *mirroredDrives, path string) { do(d.T, vfsx.ReplacePrivateFile(d.Mem, path, nil)) },
		"missing": func(d *mirroredDrives, path string) { do(d.T, d.Remove(path)) },
		"older":   func(d *mirroredDrives, path string) { do(d.T, vfsx.ReplacePrivateFile(d.Mem, path, d.older)) },
		"without the key of names": func(d *mirroredDrives, path string) {
			do(d.T, d.XorByte(path, int64(strings.Index(string(readFile(d.T, d.Mem, path)), `"names"`))+1, 1))
		},
		"of another drive": func(d *mirroredDrives, path string) {
			d.copyFile("/b/"+vfsx.FileKeysName, path)
			d.copyFile(d.mirror("/b"), "/a"+strings.TrimPrefix(d.mirror("/b"), "/b"))
		},
	} {
		for _, when := range []string{"stopped", "running"} {
			t.Run(name+"/"+when, func(t *testing.T) {
				d := newMirroredDrives(t)
				for _, path := range []string{keysOfA, d.mirror("/a"), keysOfA} { // each needs the repair of the last one
					if damage(d, path); when == "stopped" {
						d.restart()
					}
					do(t, d.checkKeys()...)
				}
				do(t, d.Remove(d.mirror("/a")))
				d.restart()
				do(t, d.e.Names("/a").Show([16]byte{}, d.name))
				if text := readFile(t, d.e, "/a/state/x"); string(text) != "text" || string(d.name) != "name" {
					t.Errorf("the drive has %q and %q, want its text and name", text, d.name)
				}
			})
		}
	}
}

// An earlier release has rotated all keys, and the operator gives only the old seal key.
func TestOutdatedMirrorNeverReplacesTheKeyFile(t *testing.T) {
	d := newMirroredDrives(t)
	m := d.KillClone()
	e, err := twoDrives(t, m, seal.Key{2}, seal.Key{1})
	do(t, err)
	hold(t, e, "/a")
	do(t, vfsx.ReplacePrivateFile(m, d.mirror("/a"), d.older))
	m = m.KillClone()
	want := readFile(t, m, keysOfA)
	e, err = twoDrives(t, m, seal.Key{1})
	do(t, err)
	if _, err := e.Lock("/a/lock"); err == nil || string(readFile(t, m, keysOfA)) != string(want) {
		t.Errorf("the lock returns %v, want an error and an unchanged key file", err)
	}
}

func TestMirrorThatCannotBeWrittenIsReportedAndStopsNothing(t *testing.T) {
	d := newMirroredDrives(t)
	cure := d.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: d.mirror("/a"), Err: syscall.ENOSPC})
	do(t, d.e.Rotate())
	writeFile(t, d.e, "/a/state/y", []byte("text"))
	if found := d.checkKeys(); len(found) != 1 {
		t.Errorf("the check finds %v, want the mirror", found)
	}
	cure()
	do(t, d.checkKeys()...)
}

func TestMirrorCompletesAKeyFileThatAnEarlierReleaseHasGenerated(t *testing.T) {
	d := newMirroredDrives(t)
	d.copyFile("/b/"+vfsx.FileKeysName, keysOfA)
	d.copyFile("/b/state/x", "/a/state/y")
	d.restart()
	do(t, d.e.Names("/a").Show([16]byte{}, d.name))
	if got := string(d.name) + string(readFile(t, d.e, "/a/state/x")) + string(readFile(t, d.e, "/a/state/y")); got != "nametexttext" {
		t.Errorf("the drive has %q, want its name and both texts", got)
	}
}

func TestDriveWithOnlyAnUnusableMirrorDoesNotOpen(t *testing.T) {
	d := newMirroredDrives(t)
	do(t, d.Remove(keysOfA))
	for kind, mirror := range map[string][]byte{"damaged": d.older[1:], "outdated": d.older} {
		do(t, vfsx.ReplacePrivateFile(d.Mem, d.mirror("/a"), mirror))
		e, err := twoDrives(t, d.KillClone(), seal.Key{1})
		do(t, err)
		if _, err := e.Lock("/a/lock"); err == nil {
			t.Errorf("the drive opens with a mirror that is %s, want an error", kind)
		}
	}
}
