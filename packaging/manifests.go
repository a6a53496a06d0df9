package main

import (
	"fmt"
	"os"
	"path/filepath"

	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
)

// manifests combines the directory kubernetes into one file, with the image of this version.
func manifests(b build, work, dir string) error {
	overlay := filepath.Join(work, "kubernetes")
	if err := os.Mkdir(overlay, 0o755); err != nil {
		return err
	}
	from, err := filepath.Rel(overlay, filepath.Join(b.tree, "packaging", "kubernetes"))
	if err != nil {
		return err
	}
	text := fmt.Sprintf("apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources: [%s]\nimages: [{name: cairn, newTag: %q}]\n", filepath.ToSlash(from), b.tag())
	if err := os.WriteFile(filepath.Join(overlay, "kustomization.yaml"), []byte(text), 0o644); err != nil {
		return err
	}
	yaml, err := render(overlay)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "cairn-"+b.version+"-kubernetes.yaml"), yaml, 0o644)
}

// render does the same as kubectl kustomize.
func render(dir string) ([]byte, error) {
	resources, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), dir)
	if err != nil {
		return nil, err
	}
	return resources.AsYaml()
}
