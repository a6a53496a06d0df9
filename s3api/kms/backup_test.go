package kms_test

import (
	"maps"
	"slices"
	"testing"

	"cairn/s3api/kms"
	"cairn/storage/base/errs"
)

// opens checks that a new gateway can decrypt a text.
func (b *bench) opens(what, id string, sealed []byte, want string) {
	b.Helper()
	if got, err := b.gateway().Decrypt(b.Context(), id, sealed, nil); err != nil || string(got) != want {
		b.Errorf("%s: %q, %v", what, got, err)
	}
}

func (b *bench) encrypt(id, text string) []byte {
	b.Helper()
	sealed, err := b.gateway().Encrypt(b.Context(), id, []byte(text), nil)
	b.ok(err)
	return sealed
}

// TestImportRestoresVersions restores metadata from before a rotation. An export that was made after the rotation
// restores the newer version, even if the key was rotated again meanwhile and another version has the same number:
// clients have texts of both. The newest known version seals.
func TestImportRestoresVersions(t *testing.T) {
	for _, rotatedAgain := range []bool{false, true} {
		b := newBench(t)
		id := idOf(b.key(b.gateway()))
		first, backup := b.encrypt(id, "first"), maps.Clone(b.m.Rows())
		_, err := b.gateway().Rotate(t.Context(), id)
		b.ok(err)
		saved, err := b.gateway().Export(t.Context())
		b.ok(err)
		second := b.encrypt(id, "second")
		for k, row := range backup { // is restored
			b.m.Damage(k, row.Value)
		}
		other := b.object(b.gateway(), 1, "arn:aws:kms:us-east-1:"+number("root-id")+":key/"+id)
		if rotatedAgain {
			_, err := b.gateway().Rotate(t.Context(), id)
			b.ok(err)
		}
		third := b.encrypt(id, "third")
		for range 2 {
			in, err := b.gateway().Import(t.Context(), saved)
			if err != nil || len(in.Refused) > 0 {
				t.Errorf("%+v, %v", in, err)
			}
			b.opens("before the backup", id, first, "first")
			b.opens("after the backup", id, second, "second")
			b.opens("after it was restored", id, third, "third")
			b.reads(b.gateway(), other)
		}
		in, err := b.gateway().Import(t.Context(), saved)
		if err != nil || !slices.Contains(in.There, id) {
			t.Errorf("imported again: %+v, %v", in, err)
		}
		if text := b.encrypt(id, "now"); !rotatedAgain { // by the version that a rotation meant to replace the first one
			row := b.m.Rows()["kms/k/"+id].Value
			b.without(id, 0)
			b.opens("after the import", id, text, "now")
			b.m.Damage("kms/k/"+id, row)
		}
		_, err = b.gateway().Rotate(t.Context(), id)
		b.ok(err)
		b.reads(b.gateway(), other)
		b.opens("after another rotation", id, second, "second")
	}
}

// TestImportCancelsADeletion exports a key while its deletion is scheduled. After the deletion, an import restores the
// key, which then stays.
func TestImportCancelsADeletion(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	id := idOf(b.key(s))
	text := b.encrypt(id, "text")
	_, err := s.ScheduleDeletion(t.Context(), id, 7)
	b.ok(err)
	saved, err := s.Export(t.Context())
	b.ok(err)
	b.now = b.now.AddDate(0, 0, 8)
	b.tend(s)
	if !b.deleted(s, id) {
		t.Fatal("not deleted")
	}
	in, err := s.Import(t.Context(), saved)
	if err != nil || !slices.Equal(in.Added, []string{id}) {
		t.Fatalf("%+v, %v", in, err)
	}
	b.tend(s)
	if b.deleted(s, id) {
		t.Fatal("deleted again")
	}
	if err := s.SetDisabled(t.Context(), id, false); err != nil {
		t.Error(err)
	}
	b.opens("restored", id, text, "text")
	if _, gone := b.m.Rows()["kms/gone/"+id]; gone {
		t.Error("the drives drop their copies of a key that is in use")
	}
}

// TestImportRepairs: if a version of a key cannot be decrypted, only data sealed with this version is unreadable, and
// an import restores it.
func TestImportRepairs(t *testing.T) {
	for _, bad := range []int{0, 1} {
		b := newBench(t)
		id := idOf(b.key(b.gateway()))
		texts := [][]byte{b.encrypt(id, "0")}
		_, err := b.gateway().Rotate(t.Context(), id)
		b.ok(err)
		texts = append(texts, b.encrypt(id, "1"))
		saved, err := b.gateway().Export(t.Context())
		b.ok(err)
		b.without(id, bad)
		b.opens("the other version", id, texts[1-bad], string(rune('1'-bad)))
		if _, err := b.gateway().Decrypt(t.Context(), id, texts[bad], nil); !errs.Is(err, errs.Corrupt) {
			t.Errorf("version %d, which is damaged: %v", bad, err)
		}
		if _, err := b.gateway().Encrypt(t.Context(), id, []byte("x"), nil); (err == nil) != (bad == 0) {
			t.Errorf("to encrypt while version %d is damaged: %v", bad, err)
		}
		if in, err := b.gateway().Import(t.Context(), saved); err != nil || !slices.Equal(in.Added, []string{id}) {
			t.Errorf("%+v, %v", in, err)
		}
		b.opens("version 0, restored", id, texts[0], "0")
		b.opens("version 1, restored", id, texts[1], "1")
		b.opens("a new text", id, b.encrypt(id, "new"), "new")
	}
}

// TestImportOfTheRing: a store whose seal key is lost can import its keys even if one master key or the row of the ring
// key is damaged.
func TestImportOfTheRing(t *testing.T) {
	for _, damaged := range []string{"kms/k/", "kms/ring"} {
		b := newBench(t)
		s := b.gateway()
		ids := []string{idOf(b.key(s)), idOf(b.key(s))}
		slices.Sort(ids)
		o := b.object(s, 1, "")
		saved, err := s.Export(t.Context())
		b.ok(err)
		if damaged == "kms/k/" {
			damaged += ids[0]
		}
		b.m.Damage(damaged, []byte("?"))
		b.own[0][0]++
		if in, err := b.gateway().Import(t.Context(), saved); err != nil || !in.Ring {
			t.Errorf("%s: %+v, %v", damaged, in, err)
		}
		b.reads(b.gateway(), o)
		for _, id := range ids {
			if _, err := b.gateway().Encrypt(t.Context(), id, []byte("x"), nil); err != nil {
				t.Errorf("%s: key %s: %v", damaged, id, err)
			}
		}
	}
	b, other := newBench(t), newBench(t)
	b.key(b.gateway())
	saved, err := b.gateway().Export(t.Context())
	b.ok(err)
	id := idOf(other.key(other.gateway()))
	other.m.Damage("kms/k/"+id, []byte("?"))
	other.own[0][0]++
	if _, err := other.gateway().Import(t.Context(), saved); !kms.Is(err, kms.IncorrectKey) {
		t.Errorf("the ring key of another store, where no key can tell: %v", err)
	}
}
