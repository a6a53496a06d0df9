package escrow

import (
	"bytes"
	"path/filepath"
	"slices"

	"cairn/server/config"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
)

// WithoutRestoredKeys removes the secret files from names that an operator has put back for the configured drives. Such
// a file is the one that these drives have a copy of, or it has replaced the one that the unused store has a copy of.
// names[0] is the directory with the unused store's drive.
func WithoutRestoredKeys(fs vfsx.FS, cfg *config.Config, unusedID string, names []string) []string {
	drives, _ := cfg.DriveList() // the start reports any error
	own, _ := cfg.SealKeys()
	var dirs []string
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	fs, data := vfsx.WithTimeouts(fs, dirs), cfg.DataDir
	theirs := slices.DeleteFunc(readShares(fs, dirs), func(f *shareFile) bool { return f.Store == unusedID })
	wanted := openCopies(theirs, nil, secretsIn(fs, data), own)
	drive := filepath.Join(names[0], "drive-1")
	unused := openCopies(readShares(fs, []string{filepath.Join(data, drive), filepath.Join(data, aside.UnusedName(unusedID), drive)}), nil, nil, own)
	return slices.DeleteFunc(names, func(name string) bool {
		if !slices.Contains(singleNodeSecrets(), name) {
			return false
		}
		content, err := ReadKeyFile(fs, filepath.Join(data, name))
		if err != nil {
			return false
		}
		same := func(o openedCopy) bool { return bytes.Equal(o.saved.Files[name], content) }
		has := func(o openedCopy) bool { return o.saved.Files[name] != nil }
		if slices.ContainsFunc(wanted, has) {
			return slices.ContainsFunc(wanted, same)
		}
		return slices.ContainsFunc(unused, has) && !slices.ContainsFunc(unused, same)
	})
}

// HasCopy reports whether the current copy on any of these drives contains the named file.
func HasCopy(fs vfsx.FS, dirs []string, name string) bool {
	return slices.ContainsFunc(readShares(fs, dirs), func(f *shareFile) bool {
		return len(f.Copies) > 0 && slices.Contains(f.Copies[0].Files, name)
	})
}
