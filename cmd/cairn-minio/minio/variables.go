package minio

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"cairn/storage/base/textfile"
)

// variables contains the environment, and remembers which variables were read.
type variables struct {
	values map[string]string
	read   map[string]bool
	root   string // of the image's fixed paths
}

// newVariables adds the file that MINIO_CONFIG_ENV_FILE names, which overrides the environment.
func newVariables(environ []string, root string) (variables, error) {
	v := variables{values: map[string]string{}, read: map[string]bool{}, root: root}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		v.values[name] = value
	}
	path := v.get("MINIO_CONFIG_ENV_FILE")
	if path == "" {
		return v, nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return v, fmt.Errorf("MINIO_CONFIG_ENV_FILE: %w", err)
	}
	for n, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if !ok {
			return v, fmt.Errorf("%s, line %d: use NAME=VALUE", path, n+1)
		}
		value = strings.TrimSpace(value)
		if len(value) >= 2 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0] {
			value = value[1 : len(value)-1]
		}
		v.values[strings.TrimSpace(name)] = value
	}
	return v, nil
}

// get returns the first of the variables that is not empty.
func (v variables) get(names ...string) (value string) {
	for _, name := range names {
		v.read[name] = true
		if value == "" {
			value = strings.TrimSpace(v.values[name])
		}
	}
	return value
}

// secret returns the content of the file that NAME_FILE names, or else the variable. Relative paths are Docker secrets.
func (v variables) secret(name string) (string, error) {
	path, value := v.get(name+"_FILE"), v.get(name)
	if path == "" {
		return value, nil
	}
	if docker := v.dockerSecret(path); !filepath.IsAbs(path) && exists(docker) {
		path = docker
	}
	text, err := textfile.ReadLine(path)
	if errors.Is(err, fs.ErrNotExist) && value != "" {
		return value, nil
	} else if err != nil {
		return "", fmt.Errorf("%s_FILE: %w", name, err)
	}
	return text, nil
}

func (v variables) dockerSecret(name string) string {
	return filepath.Join(v.root, "run", "secrets", name)
}

// credentials returns the root credentials, or empty ones if none are set. Half a pair is an error, because falling
// back to the default would open the store to everyone.
func (v variables) credentials() (user, password string, err error) {
	pairs := [][2]string{{"CAIRN_ROOT_ACCESS_KEY", "CAIRN_ROOT_SECRET_KEY"}, {"MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"}, {"MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"}}
	for _, pair := range pairs {
		user, userErr := v.secret(pair[0])
		password, passwordErr := v.secret(pair[1])
		if err := errors.Join(userErr, passwordErr); err != nil {
			return "", "", err
		}
		if (user == "") != (password == "") {
			return "", "", fmt.Errorf("only one of %s and %s is set: set both", pair[0], pair[1])
		}
		if user != "" {
			return user, password, nil
		}
	}
	if !exists(v.dockerSecret("access_key")) && !exists(v.dockerSecret("secret_key")) {
		return "", "", nil
	}
	user, userErr := textfile.ReadLine(v.dockerSecret("access_key"))
	password, passwordErr := textfile.ReadLine(v.dockerSecret("secret_key"))
	return user, password, errors.Join(userErr, passwordErr)
}

// servicePattern matches the variables that Kubernetes sets for a service whose name begins with minio.
const servicePattern = `_SERVICE_(HOST|PORT)|_PORT(_\d+_(TCP|UDP).*)?$`

// unused returns the names of the MINIO_ variables that had no effect.
func (v variables) unused() (names []string) {
	service := regexp.MustCompile(servicePattern)
	for name, value := range v.values {
		if strings.HasPrefix(name, "MINIO_") && value != "" && !v.read[name] && !service.MatchString(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
