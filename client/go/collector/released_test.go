package collector

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The generated messages are not in it: `make released` compares their descriptors.
const releasedFile = "testdata/released.txt"

var pin = flag.Bool("pin", false, "add today's exported items to "+releasedFile)

func TestReleasedItemsAreUnchanged(t *testing.T) {
	text, err := os.ReadFile(releasedFile)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })

	current := exportedItems(t)
	for _, item := range released {
		if !slices.Contains(current, item) {
			t.Errorf("gone or changed: %s", item)
		}
	}

	if *pin {
		all := slices.Concat(released, current)
		slices.Sort(all)
		if err := os.WriteFile(releasedFile, []byte(strings.Join(slices.Compact(all), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// exportedItems describes each exported item of the package in one line.
func exportedItems(t *testing.T) (items []string) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		ast.FileExports(file)
		for _, declaration := range file.Decls {
			switch declaration := declaration.(type) {
			case *ast.FuncDecl:
				items = append(items, describeFunction(declaration)...)
			case *ast.GenDecl:
				for _, spec := range declaration.Specs {
					items = append(items, describeSpec(declaration.Tok, spec)...)
				}
			}
		}
	}
	return items
}

func describeFunction(function *ast.FuncDecl) []string {
	name := function.Name.Name
	if function.Recv != nil {
		receiver := typesOf(function.Recv)
		if !ast.IsExported(strings.TrimPrefix(receiver, "*")) {
			return nil
		}
		name = fmt.Sprintf("(%s) %s", receiver, name)
	}
	return []string{fmt.Sprintf("func %s(%s) (%s)", name, typesOf(function.Type.Params), typesOf(function.Type.Results))}
}

func describeSpec(kind token.Token, spec ast.Spec) (items []string) {
	switch spec := spec.(type) {
	case *ast.ValueSpec:
		for _, name := range spec.Names {
			item := fmt.Sprintf("%s %s", kind, name)
			if spec.Type != nil {
				item += " " + types.ExprString(spec.Type)
			}
			items = append(items, item)
		}

	case *ast.TypeSpec:
		// A struct may gain fields. Any other type must stay as it is.
		structure, ok := spec.Type.(*ast.StructType)
		if !ok {
			return []string{fmt.Sprintf("type %s %s", spec.Name, types.ExprString(spec.Type))}
		}

		prefix := fmt.Sprintf("type %s struct", spec.Name)
		items = append(items, prefix)
		for _, field := range structure.Fields.List {
			if len(field.Names) == 0 {
				items = append(items, fmt.Sprintf("%s, embedded %s", prefix, types.ExprString(field.Type)))
			}
			for _, name := range field.Names {
				items = append(items, fmt.Sprintf("%s, %s %s", prefix, name, types.ExprString(field.Type)))
			}
		}
	}
	return items
}

// typesOf lists the types of parameters without their names, which callers do not depend on.
func typesOf(parameters *ast.FieldList) string {
	if parameters == nil {
		return ""
	}

	var listed []string
	for _, field := range parameters.List {
		for range max(1, len(field.Names)) {
			listed = append(listed, types.ExprString(field.Type))
		}
	}
	return strings.Join(listed, ", ")
}
