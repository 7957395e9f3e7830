module example.org/libraft/bindings/go

go 1.27
