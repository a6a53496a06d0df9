package config

import (
	"errors"
	"fmt"
	"path/filepath"

	"cairn/storage/base/textfile"
)

// RootDirVariable names a directory with the files access-key and secret-key, such as a mounted Secret of Kubernetes.
const RootDirVariable = "CAIRN_ROOT_CREDENTIALS_DIR"

// ReadRootDir returns the valid root credentials that are in RootDir now.
func (c *Config) ReadRootDir() (Credentials, error) {
	var values [3]string
	for i, name := range []string{"access-key", "secret-key", "access-key"} { // twice, in case both are being replaced
		var err error
		if values[i], err = textfile.ReadLine(filepath.Join(c.RootDir, name)); err != nil {
			return Credentials{}, fmt.Errorf("cannot read the root credentials in %s: %w", RootDirVariable, err)
		}
	}
	if values[0] != values[2] {
		return Credentials{}, fmt.Errorf("the root credentials in %s are changing: try again", c.RootDir)
	}
	var problems []error
	next := Config{RootAccessKey: values[0], RootSecretKey: values[1], Accounts: c.Accounts}
	next.checkKeys(func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) })
	if len(problems) > 0 {
		return Credentials{}, fmt.Errorf("cannot use the root credentials in %s: %w", c.RootDir, errors.Join(problems...))
	}
	return Credentials{values[0], values[1]}, nil
}
