//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"cairn/server/config"
)

// becomeOwner gives root's rights up for those of the data's owner, if that is another user: what root writes into the
// data of a service, the service may not be able to read or replace. If the data directory is lost, the drives say who
// the owner is.
func becomeOwner(cfg *config.Config) error { return withOwner(cfg, become) }

// giveToOwner gives a file to the user that becomeOwner would become.
func giveToOwner(cfg *config.Config, path string) error {
	return withOwner(cfg, func(_ string, owner *syscall.Stat_t) error {
		if has := ownerOf(path); has != nil && has.Uid == owner.Uid { // a file system that chooses the owner refuses changes
			return nil
		}
		return os.Lchown(path, int(owner.Uid), int(owner.Gid))
	})
}

// withOwner calls fn if this process is root's, and the data is another user's.
func withOwner(cfg *config.Config, fn func(dir string, owner *syscall.Stat_t) error) error {
	if os.Geteuid() != 0 {
		return nil
	}
	// The server has written this file. The directory of an image belongs to another user if the container has --user.
	if owner := ownerOf(filepath.Join(cfg.DataDir, "drives.json")); owner != nil && owner.Uid != 0 {
		return fn(cfg.DataDir, owner)
	}
	dirs := []string{cfg.DataDir}
	if drives, err := cfg.DriveList(); err == nil { // whoever wants the drives reports what is wrong
		for _, d := range drives {
			dirs = append(dirs, d.Path)
		}
	}
	for _, dir := range dirs {
		if owner := ownerOf(dir); owner != nil && owner.Uid != 0 {
			return fn(dir, owner)
		}
	}
	return nil
}

// ownerOf returns nil if the file cannot be examined.
func ownerOf(path string) *syscall.Stat_t {
	info, err := os.Stat(path)
	if err != nil {
		return nil
	}
	owner, _ := info.Sys().(*syscall.Stat_t)
	return owner
}

func become(dir string, owner *syscall.Stat_t) error {
	if err := syscall.Setgroups([]int{int(owner.Gid)}); err != nil {
		return fmt.Errorf("become the owner of %s: %w", dir, err)
	}
	if err := syscall.Setgid(int(owner.Gid)); err != nil {
		return fmt.Errorf("become the owner of %s: %w", dir, err)
	}
	if err := syscall.Setuid(int(owner.Uid)); err != nil {
		return fmt.Errorf("become the owner of %s: %w", dir, err)
	}
	return nil
}
