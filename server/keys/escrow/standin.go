package escrow

import (
	"cairn/server/config"
	"cairn/storage/drive/vfsx"
)

// CredentialsOfDrives returns the root credentials that the drives have, for a command that cannot read the data
// directory. It writes nothing.
func CredentialsOfDrives(fs vfsx.FS, cfg *config.Config) (keys config.Credentials, found bool) {
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return keys, false
	}
	fs = vfsx.WithTimeouts(fs, dirs)
	own, _ := cfg.SealKeys() // without them, no copy opens
	for _, o := range openCopies(readShares(fs, dirs), nil, nil, own) {
		if b := o.saved.Files[config.CredentialsFile]; b != nil { // older copies may have replaced credentials
			keys, err := config.ParseValidCredentials(config.CredentialsFile, b)
			return keys, err == nil
		}
	}
	return keys, false
}
