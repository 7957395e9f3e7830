module driver

go 1.27

require example.org/libraft/bindings/go v0.0.0

replace example.org/libraft/bindings/go => ../../../bindings/go
