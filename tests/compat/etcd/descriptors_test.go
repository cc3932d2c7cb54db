package etcd

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"quorate/tests/compat/harness"
)

// layout maps the full name of each field, enum value and method to what the wire depends on.
type layout map[string]string

func (l layout) addFile(file *descriptorpb.FileDescriptorProto) {
	l.addTypes(file.GetPackage(), file.MessageType, file.EnumType)
	for _, service := range file.Service {
		for _, m := range service.Method {
			l[file.GetPackage()+"."+service.GetName()+"/"+m.GetName()] = fmt.Sprintln(
				m.GetInputType(), m.GetClientStreaming(), m.GetOutputType(), m.GetServerStreaming())
		}
	}
}

func (l layout) addTypes(scope string, messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto) {
	for _, enum := range enums {
		for _, value := range enum.Value {
			l[scope+"."+enum.GetName()+"/"+value.GetName()] = fmt.Sprint(value.GetNumber())
		}
	}
	for _, message := range messages {
		name := scope + "." + message.GetName()
		for _, f := range message.Field {
			l[name+"/"+f.GetName()] = fmt.Sprintln(f.GetNumber(), f.GetLabel(), f.GetType(), f.GetTypeName(), f.OneofIndex != nil)
		}
		l.addTypes(name, message.NestedType, message.EnumType)
	}
}

// The messages of Lock and Election are not compared: only etcd's server module describes them.
func TestFieldsAndMethodsMatchEtcdsDescriptors(t *testing.T) {
	ours, theirs := layout{}, layout{}
	for _, describe := range []func() ([]byte, []int){(&pb.PutRequest{}).Descriptor, (&mvccpb.Event{}).Descriptor} {
		zipped, _ := describe()
		reader, err := gzip.NewReader(bytes.NewReader(zipped))
		harness.Check(t, err)
		encoded, err := io.ReadAll(reader)
		harness.Check(t, err)
		var file descriptorpb.FileDescriptorProto
		harness.Check(t, proto.Unmarshal(encoded, &file))
		theirs.addFile(&file)
	}
	encoded, err := os.ReadFile("../../../crates/proxy/generated/etcd.binpb")
	harness.Check(t, err)
	var set descriptorpb.FileDescriptorSet
	harness.Check(t, proto.Unmarshal(encoded, &set))
	for _, file := range set.File {
		if name := file.GetPackage(); name == "etcdserverpb" || name == "mvccpb" {
			ours.addFile(file)
		}
	}
	types := map[string]bool{}
	for name, got := range ours {
		if got != theirs[name] {
			t.Errorf("%s is %q, but in etcd %q", name, got, theirs[name])
		}
		// A service may lack methods, but a message or enum must be complete.
		owner, _, _ := strings.Cut(name, "/")
		types[owner] = !strings.HasPrefix(got, ".")
	}
	for name := range theirs {
		if owner, _, _ := strings.Cut(name, "/"); types[owner] && ours[name] == "" {
			t.Errorf("%s is missing", name)
		}
	}
	if t.Logf("%d fields, values and methods", len(ours)); len(ours) < 100 {
		t.Error("too little was compared")
	}
}
