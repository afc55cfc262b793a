<?php
// The application for Laravel's query builder, which runs on PDO.
require __DIR__ . "/scenarios.php";
require "Illuminate/Database/autoload.php";

class LaravelApplication extends Application {
    private ?Illuminate\Database\Connection $database = null;

    function open() {
        $this->database?->disconnect();
        $manager = new Illuminate\Database\Capsule\Manager();
        $manager->addConnection(["driver" => "pgsql", "database" => getenv("PGDATABASE"), "username" => getenv("PGUSER"), "password" => null]);
        $this->database = $manager->getConnection();
        $this->database->getPdo();
    }

    function insert(int $key, int $item) {
        $this->database->table("entries")->insert(["key" => $key, "item" => $item]);
    }

    function insertDuplicate() {
        $this->database->table("entries")->insert(["id" => 0]);
    }

    function transaction(callable $work) {
        $this->database->transaction($work);
    }

    function subtransaction(callable $work) {
        $this->database->transaction($work);
    }

    function repeatedTransaction(callable $work) {
        $this->database->transaction($work, ATTEMPTS);
    }
}

(new LaravelApplication())->serve();
