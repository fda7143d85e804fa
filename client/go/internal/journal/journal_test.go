package journal

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestRemovedContentIsOverwritten(t *testing.T) {
	j := &Journal{contentDir: t.TempDir()}
	name, err := j.WriteContent([]byte("a prompt"))
	if err != nil {
		t.Fatal(err)
	}

	// A second link keeps the file's blocks readable.
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Link(filepath.Join(j.contentDir, name), link); err != nil {
		t.Fatal(err)
	}
	if err := j.RemoveContent(name, name); err != nil {
		t.Fatal(err)
	}

	left, err := os.ReadFile(link)
	if err != nil || !bytes.Equal(left, make([]byte, len("a prompt"))) {
		t.Fatalf("the file has %q: %v", left, err)
	}
}
